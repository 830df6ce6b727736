// Contends on one of Curator's recipes and writes to the shared journal. The counterpart of `harness recipe-peer`.
//
// Usage: CuratorPeer RECIPE HOSTS FOLDER NAME

import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.HashMap;
import java.util.Map;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.AtomicValue;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.locks.Lease;
import org.apache.curator.framework.recipes.queue.DistributedQueue;
import org.apache.curator.framework.recipes.queue.QueueBuilder;
import org.apache.curator.framework.recipes.queue.QueueConsumer;
import org.apache.curator.framework.recipes.queue.QueueSerializer;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.curator.x.discovery.ServiceCache;
import org.apache.curator.x.discovery.ServiceDiscovery;
import org.apache.curator.x.discovery.ServiceDiscoveryBuilder;
import org.apache.curator.x.discovery.ServiceInstance;
import org.apache.zookeeper.data.Stat;

public class CuratorPeer {
    static final int SESSION_MS = 20_000;
    static final int PERMITS = 2;
    static final int MAX_QUEUE_LENGTH = 20;
    // The number of updates to a service instance before it is unregistered and registered again.
    static final int CHANGES = 20;
    static final String SERVICE = "contest";

    static CuratorFramework client;
    static FileChannel journal;
    static Path stop;
    static Path freeze;
    static String name;

    public static void main(String[] arguments) throws Exception {
        Path folder = Path.of(arguments[2]);
        name = arguments[3];
        stop = folder.resolve("stop");
        freeze = folder.resolve("freeze-" + name);
        journal = FileChannel.open(folder.resolve("journal"), StandardOpenOption.APPEND);
        client = CuratorFrameworkFactory.newClient(arguments[1], SESSION_MS, SESSION_MS, new RetryNTimes(10, 100));
        client.start();
        switch (arguments[0]) {
            case "lock": lock(); break;
            case "rw": readersAndWriters(); break;
            case "semaphore": semaphore(); break;
            case "election": election(); break;
            case "queue": queue(); break;
            case "registry": registry(); break;
            default: throw new IllegalArgumentException(arguments[0]);
        }
        client.close();
    }

    // Curator only exposes the paths of its znodes to subclasses.
    static class Mutex extends InterProcessMutex {
        Mutex(String path) { super(client, path); }
        String path() { return getLockPath(); }
    }

    static class Writer extends InterProcessReadWriteLock.WriteLock {
        Writer(String path) { super(client, path, null); }
        String path() { return getLockPath(); }
    }

    static class Reader extends InterProcessReadWriteLock.ReadLock {
        Reader(String path, Writer writer) { super(client, path, null, writer); }
        String path() { return getLockPath(); }
    }

    static void lock() throws Exception {
        Mutex mutex = new Mutex("/lock");
        DistributedAtomicLong counter = new DistributedAtomicLong(client, "/count", new RetryNTimes(1000, 1));
        while (!Files.exists(stop)) {
            mutex.acquire();
            hold("-", mutex.path());
            mutex.release();
            write("adding", "-", 0);
            AtomicValue<Long> added = counter.increment();
            while (!added.succeeded()) {
                added = counter.increment();
            }
            write("added", "-", added.postValue());
        }
    }

    static void readersAndWriters() throws Exception {
        Writer writer = new Writer("/rw");
        Reader reader = new Reader("/rw", writer);
        for (int round = 0; !Files.exists(stop); round++) {
            if (round % 3 == 0) {
                writer.acquire();
                hold("write", writer.path());
                writer.release();
            } else {
                reader.acquire();
                hold("read", reader.path());
                reader.release();
            }
        }
    }

    // Acquires one permit at a time.
    static void semaphore() throws Exception {
        InterProcessSemaphoreV2 semaphore = new InterProcessSemaphoreV2(client, "/semaphore", PERMITS);
        while (!Files.exists(stop)) {
            Lease lease = semaphore.acquire();
            hold("1", "/semaphore/leases/" + lease.getNodeName());
            semaphore.returnLease(lease);
        }
    }

    static void election() throws Exception {
        while (!Files.exists(stop)) {
            LeaderLatch latch = new LeaderLatch(client, "/leader", name);
            latch.start();
            latch.await();
            String leader = latch.getLeader().getId();
            if (!leader.equals(name)) {
                throw new IllegalStateException("this process was elected, but the reported leader is " + leader);
            }
            hold("-", latch.getOurPath());
            latch.close();
        }
    }

    static void queue() throws Exception {
        QueueConsumer<String> consumer = new QueueConsumer<>() {
            @Override
            public void consumeMessage(String item) throws Exception {
                hold(item, null);
            }

            @Override
            public void stateChanged(CuratorFramework client, ConnectionState state) {
            }
        };
        QueueSerializer<String> text = new QueueSerializer<>() {
            @Override
            public byte[] serialize(String item) {
                return item.getBytes(StandardCharsets.UTF_8);
            }

            @Override
            public String deserialize(byte[] bytes) {
                return new String(bytes, StandardCharsets.UTF_8);
            }
        };
        DistributedQueue<String> queue = QueueBuilder.builder(client, consumer, text, "/queue")
            .lockPath("/queue-locks").putInBackground(false).buildQueue();
        queue.start();
        for (int number = 0; !Files.exists(stop); number++) {
            String item = name + "/" + number;
            queue.put(item);
            write("put", item, 0);
            do {
                Thread.sleep(2);
            } while (items() > MAX_QUEUE_LENGTH && !Files.exists(stop));
        }
        while (items() > 0) {
            Thread.sleep(10);
        }
        queue.close();
    }

    static int items() throws Exception {
        Stat queue = client.checkExists().forPath("/queue");
        return queue == null ? 0 : queue.getNumChildren();
    }

    // Repeatedly registers, updates and unregisters an instance, while observing the other processes' instances.
    static void registry() throws Exception {
        ServiceDiscovery<String> registry =
            ServiceDiscoveryBuilder.builder(String.class).client(client).basePath("/services").build();
        registry.start();
        ServiceCache<String> others = registry.serviceCacheBuilder().name(SERVICE).build();
        others.start();
        Map<String, String> seen = new HashMap<>();
        for (int number = 1; !Files.exists(stop); number++) {
            ServiceInstance<String> registered = nextInstance(number);
            registry.registerService(registered);
            write("begin", "-", 0);
            for (int change = 0; change < CHANGES; change++) {
                registered = nextInstance(++number);
                registry.updateService(registered);
                pauseOrFreeze("-");
                seen = journalChanges(others, seen);
            }
            write("end", "-", 0);
            registry.unregisterService(registered);
        }
        others.close();
        registry.close();
    }

    // Builds the next generation of this process's service instance, and records it in the journal.
    static ServiceInstance<String> nextInstance(int number) throws Exception {
        int port = 1 + number % 1000;
        write("put", name + "/" + number, port);
        return ServiceInstance.<String>builder().name(SERVICE).id(name).address("127.0.0.1").port(port)
            .payload(Integer.toString(number)).build();
    }

    // Journals the differences between the cache and the previous view, `seen`. Returns the new view.
    static Map<String, String> journalChanges(ServiceCache<String> others, Map<String, String> seen) throws Exception {
        Map<String, String> now = new HashMap<>();
        for (ServiceInstance<String> instance : others.getInstances()) {
            String id = instance.getId();
            if (!id.equals(name) && !instance.getPayload().equals(seen.get(id))) {
                write("seen", id + "/" + instance.getPayload(), instance.getPort());
            }
            now.put(id, instance.getPayload());
        }
        for (String id : seen.keySet()) {
            if (!id.equals(name) && !now.containsKey(id)) {
                write("gone", id, 0);
            }
        }
        return now;
    }

    // The critical section. Journals its start and end; the czxid of the znode at `path` gives the order of the
    // holders.
    static void hold(String detail, String path) throws Exception {
        write("begin", detail, path == null ? 0 : client.checkExists().forPath(path).getCzxid());
        pauseOrFreeze(detail);
        write("end", detail, 0);
    }

    // Sleeps briefly to widen the race window. If the freeze file exists, sleeps forever so that the test can kill this
    // process inside the critical section.
    static void pauseOrFreeze(String detail) throws Exception {
        Thread.sleep(1);
        if (Files.exists(freeze)) {
            write("frozen", detail, 0);
            Thread.sleep(Long.MAX_VALUE);
        }
    }

    static void write(String verb, String detail, long number) throws Exception {
        String line = verb + " " + name + " " + detail + " " + number + "\n";
        journal.write(ByteBuffer.wrap(line.getBytes(StandardCharsets.UTF_8)));
    }
}
