import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;

/**
 * Measures how long the Java client waits for writes to a znode that it watches, and for pipelined writes. Takes the
 * hosts and, for TLS, a properties file. Prints the name of each workload and its slowest call in milliseconds.
 */
public class Latency {
    private static final int WRITES = 1000;
    private static final int PIPELINE_DEPTH = 50;
    private static final byte[] DATA = {1};

    private interface Workload {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        ZKClientConfig config = args.length > 1 ? new ZKClientConfig(args[1]) : new ZKClientConfig();
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(args[0], 30000, event -> connected.countDown(), config);
        await(connected);
        String path = client.create("/latency-", DATA, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL_SEQUENTIAL);
        measure("watched", WRITES, () -> {
            CountDownLatch fired = new CountDownLatch(1);
            client.getData(path, event -> fired.countDown(), null);
            client.setData(path, DATA, -1);
            await(fired);
        });
        measure("pipelined", WRITES / PIPELINE_DEPTH, () -> {
            CountDownLatch written = new CountDownLatch(PIPELINE_DEPTH);
            for (int i = 0; i < PIPELINE_DEPTH; i++) {
                client.setData(path, DATA, -1, (code, name, context, stat) -> {
                    if (code == 0) {
                        written.countDown();
                    }
                }, null);
            }
            await(written);
        });
        client.close();
        System.exit(0);
    }

    private static void measure(String name, int rounds, Workload workload) throws Exception {
        // The first round loads classes, so it is not measured.
        workload.run();
        long slowestMs = 0;
        for (int round = 0; round < rounds && slowestMs <= 1000; round++) {
            long start = System.nanoTime();
            workload.run();
            slowestMs = Math.max(slowestMs, (System.nanoTime() - start) / 1_000_000);
        }
        System.out.println(name + " " + slowestMs);
    }

    private static void await(CountDownLatch latch) throws InterruptedException {
        if (!latch.await(60, TimeUnit.SECONDS)) {
            System.err.println("no reply within a minute");
            System.exit(1);
        }
    }
}
