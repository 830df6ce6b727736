// Increments the number in a file under Curator's mutex. The counterpart of `harness lock-worker count`.
//
// Usage: CuratorCount HOSTS LOCK FILE ROUNDS

import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

public class CuratorCount {
    public static void main(String[] arguments) throws Exception {
        Path file = Path.of(arguments[2]);
        int rounds = Integer.parseInt(arguments[3]);
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryOneTime(100))) {
            client.start();
            InterProcessMutex mutex = new InterProcessMutex(client, arguments[1]);
            for (int round = 0; round < rounds; round++) {
                mutex.acquire();
                try {
                    int number = Integer.parseInt(Files.readString(file).trim());
                    // Give another process time to interfere, in case the lock fails to exclude it.
                    Thread.sleep(1);
                    Files.writeString(file, Integer.toString(number + 1));
                } finally {
                    mutex.release();
                }
            }
        }
    }
}
