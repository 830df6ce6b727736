// Executes one Curator recipe command per input line, and prints one line when the command completes.
// A blocking command does not delay later ones.
//
// CuratorPartner HOSTS; each input line is VERB PATH [WORDS], and each output line is VERB PATH: RESULT

import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Scanner;
import java.util.TreeMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.barriers.DistributedBarrier;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.Revoker;
import org.apache.curator.framework.recipes.nodes.GroupMember;
import org.apache.curator.framework.recipes.nodes.PersistentTtlNode;
import org.apache.curator.framework.recipes.queue.DistributedDelayQueue;
import org.apache.curator.framework.recipes.queue.DistributedIdQueue;
import org.apache.curator.framework.recipes.queue.DistributedPriorityQueue;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.framework.recipes.shared.SharedValue;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryOneTime;

public class CuratorPartner {
    interface Action {
        Object run(String path, String[] words) throws Exception;
    }

    static CuratorFramework client;
    static final Map<String, Action> actions = new TreeMap<>();
    // The running recipe at each path, kept for the later command that uses or ends it.
    static final Map<String, Object> running = new ConcurrentHashMap<>();

    public static void main(String[] arguments) throws Exception {
        client = CuratorFrameworkFactory.newClient(arguments[0], 60_000, 60_000, new RetryOneTime(100));
        client.start();
        barriers();
        members();
        leaders();
        values();
        queues();
        Scanner lines = new Scanner(System.in, StandardCharsets.UTF_8);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ");
            Thread thread = new Thread(() -> answer(words));
            thread.setDaemon(true);
            thread.start();
        }
        client.close();
    }

    static void answer(String[] words) {
        String result;
        try {
            result = String.valueOf(actions.get(words[0]).run(words[1], words));
        } catch (Exception error) {
            result = error.toString();
        }
        System.out.println(words[0] + " " + words[1] + ": " + result);
    }

    static void barriers() {
        actions.put("raise", (path, words) -> {
            new DistributedBarrier(client, path).setBarrier();
            return "done";
        });
        actions.put("lift", (path, words) -> {
            new DistributedBarrier(client, path).removeBarrier();
            return "done";
        });
        actions.put("wait", (path, words) -> {
            new DistributedBarrier(client, path).waitOnBarrier();
            return "done";
        });
        actions.put("enter", (path, words) -> {
            DistributedDoubleBarrier barrier = new DistributedDoubleBarrier(client, path, Integer.parseInt(words[2]));
            running.put(path, barrier);
            barrier.enter();
            return "done";
        });
        actions.put("leave", (path, words) -> {
            ((DistributedDoubleBarrier) running.remove(path)).leave();
            return "done";
        });
    }

    static void members() {
        actions.put("join", (path, words) -> {
            GroupMember member = new GroupMember(client, path, words[2], words[3].getBytes());
            running.put(path, member);
            member.start();
            return "done";
        });
        // Waits until the group has the given size, and returns the members with their payloads.
        actions.put("members", (path, words) -> {
            GroupMember member = (GroupMember) running.get(path);
            while (member.getCurrentMembers().size() != Integer.parseInt(words[2])) {
                Thread.sleep(5);
            }
            Map<String, String> payloads = new TreeMap<>();
            member.getCurrentMembers().forEach((id, data) -> payloads.put(id, new String(data)));
            return payloads;
        });
        actions.put("part", (path, words) -> {
            ((GroupMember) running.remove(path)).close();
            return "done";
        });
        actions.put("keep", (path, words) -> {
            PersistentTtlNode node = new PersistentTtlNode(client, path, Long.parseLong(words[2]), words[3].getBytes());
            running.put(path, node);
            node.start();
            return node.waitForInitialCreate(1, java.util.concurrent.TimeUnit.MINUTES);
        });
    }

    static void leaders() {
        // Completes when this process becomes the leader.
        actions.put("campaign", (path, words) -> {
            CountDownLatch elected = new CountDownLatch(1);
            CountDownLatch resigned = new CountDownLatch(1);
            LeaderSelector selector = new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
                @Override
                public void takeLeadership(CuratorFramework client) throws Exception {
                    elected.countDown();
                    resigned.await();
                }
            });
            selector.setId(words[2]);
            running.put(path, resigned);
            selector.start();
            elected.await();
            return selector.getLeader().getId();
        });
        actions.put("resign", (path, words) -> {
            ((CountDownLatch) running.remove(path)).countDown();
            return "done";
        });
        // Holds the lock until another client requests its revocation.
        actions.put("hold", (path, words) -> {
            CountDownLatch revocationRequested = new CountDownLatch(1);
            InterProcessMutex mutex = new InterProcessMutex(client, path);
            mutex.makeRevocable(held -> revocationRequested.countDown());
            mutex.acquire();
            revocationRequested.await();
            mutex.release();
            return "given back";
        });
        actions.put("revoke", (path, words) -> {
            Revoker.attemptRevoke(client, path);
            return "asked";
        });
    }

    static void values() {
        actions.put("set", (path, words) -> {
            try (SharedValue value = new SharedValue(client, path, new byte[0])) {
                value.start();
                String before = new String(value.getValue());
                value.setValue(words[2].getBytes());
                return before;
            }
        });
        actions.put("count", (path, words) -> {
            try (SharedCount count = new SharedCount(client, path, 0)) {
                count.start();
                int before = count.getCount();
                count.setCount(Integer.parseInt(words[2]));
                return before;
            }
        });
    }

    // Registers the commands for queues whose items carry metadata, such as a priority.
    static void queues() {
        actions.put("put-priority", (path, words) -> {
            try (DistributedPriorityQueue<String> queue = queue(path, null).buildPriorityQueue(0)) {
                queue.start();
                queue.put(words[2], Integer.parseInt(words[3]));
                return "done";
            }
        });
        actions.put("put-delay", (path, words) -> {
            try (DistributedDelayQueue<String> queue = queue(path, null).buildDelayQueue()) {
                queue.start();
                queue.put(words[2], System.currentTimeMillis() + Long.parseLong(words[3]));
                return "done";
            }
        });
        actions.put("put-id", (path, words) -> {
            try (DistributedIdQueue<String> queue = queue(path, null).buildIdQueue()) {
                queue.start();
                queue.put(words[2], words[3]);
                return "done";
            }
        });
        actions.put("remove-id", (path, words) -> {
            try (DistributedIdQueue<String> queue = queue(path, null).buildIdQueue()) {
                queue.start();
                return queue.remove(words[2]);
            }
        });
        actions.put("take-priority", (path, words) -> {
            Collector taken = new Collector();
            try (DistributedPriorityQueue<String> queue = queue(path, taken).buildPriorityQueue(0)) {
                queue.start();
                return taken.items(Integer.parseInt(words[2]));
            }
        });
        actions.put("take-delay", (path, words) -> {
            Collector taken = new Collector();
            try (DistributedDelayQueue<String> queue = queue(path, taken).buildDelayQueue()) {
                queue.start();
                return taken.items(Integer.parseInt(words[2]));
            }
        });
        actions.put("offer", (path, words) -> new SimpleDistributedQueue(client, path).offer(words[2].getBytes()));
        actions.put("take", (path, words) -> new String(new SimpleDistributedQueue(client, path).take()));
    }

    static QueueBuilder<String> queue(String path, QueueConsumer<String> consumer) {
        return QueueBuilder.builder(client, consumer, new Text(), path).lockPath(path + "-locks").putInBackground(false);
    }

    static class Text implements QueueSerializer<String> {
        @Override
        public byte[] serialize(String item) {
            return item.getBytes(StandardCharsets.UTF_8);
        }

        @Override
        public String deserialize(byte[] bytes) {
            return new String(bytes, StandardCharsets.UTF_8);
        }
    }

    static class Collector implements QueueConsumer<String> {
        final BlockingQueue<String> taken = new LinkedBlockingQueue<>();

        @Override
        public void consumeMessage(String item) {
            taken.add(item);
        }

        @Override
        public void stateChanged(CuratorFramework client, ConnectionState state) {
        }

        String items(int count) throws InterruptedException {
            StringBuilder items = new StringBuilder();
            for (int number = 0; number < count; number++) {
                items.append(number == 0 ? "" : " ").append(taken.take());
            }
            return items.toString();
        }
    }
}
