import java.net.InetSocketAddress;
import javax.net.ssl.SSLSocket;
import org.apache.zookeeper.common.ClientX509Util;

/** Connects to each local port with ZooKeeper's TLS client, and prints whether it accepts the server's certificate. */
public class TlsVerdicts {
    public static void main(String[] ports) throws Exception {
        try (ClientX509Util util = new ClientX509Util()) {
            for (String port : ports) {
                try (SSLSocket socket = util.createSSLSocket()) {
                    socket.connect(new InetSocketAddress("127.0.0.1", Integer.parseInt(port)), 10000);
                    socket.setSoTimeout(10000);
                    socket.startHandshake();
                    System.out.println("accepted");
                } catch (javax.net.ssl.SSLException refused) {
                    System.out.println("refused: " + refused.getMessage().replace('\n', ' '));
                }
            }
        }
    }
}
