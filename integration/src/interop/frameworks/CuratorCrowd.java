// Runs many contenders for Curator's mutex. The counterpart of `harness lock-contenders`, with the same commands.
//
// Usage: CuratorCrowd HOSTS CONTENDERS

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

public class CuratorCrowd {
    // Long enough that pings hardly affect the request count.
    static final int SESSION_MS = 180000;

    public static void main(String[] arguments) throws Exception {
        int contenders = Integer.parseInt(arguments[1]);
        CuratorFramework[] clients = new CuratorFramework[contenders];
        for (int client = 0; client < clients.length; client++) {
            clients[client] = CuratorFrameworkFactory.newClient(arguments[0], SESSION_MS, SESSION_MS, new RetryOneTime(100));
            clients[client].start();
            clients[client].blockUntilConnected();
        }
        // The mutex identifies its holder by thread.
        ExecutorService threads = Executors.newFixedThreadPool(contenders);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String path = line.substring("round ".length());
            InterProcessMutex first = new InterProcessMutex(clients[0], path);
            first.acquire();
            List<Future<Long>> acquisitions = new ArrayList<>();
            for (int contender = 1; contender < contenders; contender++) {
                acquisitions.add(threads.submit(acquireOnce(clients[contender], path)));
            }
            while (clients[0].checkExists().forPath(path).getNumChildren() < contenders) {
                Thread.sleep(10);
            }
            System.out.println("queued");
            if (!"go".equals(lines.readLine())) {
                throw new IllegalStateException("expected `go` on standard input");
            }
            long[] acquiredAt = new long[contenders];
            acquiredAt[0] = System.nanoTime();
            first.release();
            for (int contender = 1; contender < contenders; contender++) {
                acquiredAt[contender] = acquisitions.get(contender - 1).get();
            }
            Arrays.sort(acquiredAt);
            StringBuilder times = new StringBuilder("times");
            for (int contender = 1; contender < contenders; contender++) {
                times.append(' ').append(acquiredAt[contender] - acquiredAt[contender - 1]);
            }
            System.out.println(times);
        }
        threads.shutdown();
        for (CuratorFramework client : clients) {
            client.close();
        }
    }

    // Returns a task that acquires and releases the lock once, and returns the time of the acquisition.
    static Callable<Long> acquireOnce(CuratorFramework client, String path) {
        return () -> {
            InterProcessMutex mutex = new InterProcessMutex(client, path);
            mutex.acquire();
            long acquiredAt = System.nanoTime();
            mutex.release();
            return acquiredAt;
        };
    }
}
