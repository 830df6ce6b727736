// Consumes from Curator's locking queue. The counterpart of `harness queue-consumer`, with the same input commands.
//
// Usage: CuratorConsumer HOSTS

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.queue.DistributedQueue;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryOneTime;

public class CuratorConsumer {
    static class Text implements QueueSerializer<String> {
        public byte[] serialize(String item) {
            return item.getBytes();
        }

        public String deserialize(byte[] bytes) {
            return new String(bytes);
        }
    }

    static class Counter implements QueueConsumer<String> {
        final long wanted;
        final AtomicLong taken = new AtomicLong();
        final CountDownLatch done = new CountDownLatch(1);
        volatile long lastTakenAt;

        Counter(long wanted) {
            this.wanted = wanted;
        }

        public void consumeMessage(String message) {
            lastTakenAt = System.nanoTime();
            if (taken.incrementAndGet() == wanted) {
                done.countDown();
            }
        }

        public void stateChanged(CuratorFramework client, ConnectionState state) {}
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], new RetryOneTime(100));
        client.start();
        client.blockUntilConnected();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            Counter counter = new Counter(Long.parseLong(words[1]));
            long start = System.nanoTime();
            DistributedQueue<String> queue =
                    QueueBuilder.builder(client, counter, new Text(), words[0]).lockPath(words[0] + "-locks").buildQueue();
            queue.start();
            counter.done.await(Long.parseLong(words[2]), TimeUnit.SECONDS);
            long taken = Math.min(counter.taken.get(), counter.wanted);
            // Curator delivers items until the queue is closed, so other consumers can exceed their shares and leave
            // too few items for this one. The wait for those items must not count.
            long end = taken > 0 ? counter.lastTakenAt : System.nanoTime();
            System.out.println("took " + taken + " " + (end - start));
            queue.close();
        }
        client.close();
    }
}
