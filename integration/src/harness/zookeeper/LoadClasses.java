import java.io.File;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import org.apache.zookeeper.ZooKeeperMain;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Loads the classes that ZooKeeper's servers and clients use, so that the JVM can save them in a class data archive.
 * The argument is an empty directory.
 */
public class LoadClasses {
    public static void main(String[] args) throws Exception {
        try {
            runServerAndShell(new File(args[0]));
            beginTlsHandshake();
            // The calls above do not reach the classes for ensembles, SASL and the rest of TLS.
            Path jar = Path.of(ZooKeeperServer.class.getProtectionDomain().getCodeSource().getLocation().toURI());
            loadPackage(FileSystems.newFileSystem(jar).getPath("/"), "org/apache/zookeeper");
            loadPackage(Path.of(URI.create("jrt:/java.base")), "sun/security/ssl");
        } finally {
            // The server's threads would keep the JVM running. After an exception, the archive is only smaller.
            System.exit(0);
        }
    }

    private static void runServerAndShell(File directory) throws Exception {
        ServerCnxnFactory connections = ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 0);
        connections.startup(new ZooKeeperServer(directory, directory, 2000));
        ZooKeeperMain shell = new ZooKeeperMain(new String[] {"-server", "127.0.0.1:" + connections.getLocalPort()});
        shell.executeLine("create /a");
        shell.executeLine("get -s -w /a");
        shell.executeLine("delete /a");
    }

    private static void beginTlsHandshake() throws Exception {
        SSLEngine engine = SSLContext.getDefault().createSSLEngine();
        engine.setUseClientMode(true);
        engine.wrap(ByteBuffer.allocate(0), ByteBuffer.allocate(engine.getSession().getPacketBufferSize()));
    }

    private static void loadPackage(Path root, String name) throws Exception {
        for (Path file : Files.walk(root.resolve(name)).filter(it -> it.toString().endsWith(".class")).toList()) {
            String className = root.relativize(file).toString().replaceAll("\\.class$", "").replace('/', '.');
            try {
                Class.forName(className, false, ClassLoader.getSystemClassLoader());
            } catch (NoClassDefFoundError missingOptionalDependency) {
                // The tests cannot use this class either.
            }
        }
    }
}
