import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.quorum.CommitProcessor;
import org.apache.zookeeper.server.quorum.QuorumPeerMain;

/** Runs ZooKeeper's server with workarounds for two rare races in version 3.8.0, which would make tests time out. */
public class ServerMain {
    private static final long WAKE_INTERVAL_MS = 100;

    public static void main(String[] args) throws ClassNotFoundException {
        resumeElectionReceiverOnRace();
        Thread waker = new Thread(ServerMain::wakeCommitProcessors, "test harness: commit processor waker");
        waker.setDaemon(true);
        waker.start();
        QuorumPeerMain.main(args);
    }

    /**
     * Works around ZOOKEEPER-4537, fixed in 3.8.1: the commit processor can miss a notification, and then sleeps with
     * work in its queues.
     *
     * <p>Java permits spurious wakeups, so the extra ones change nothing else. In particular, they cannot make up for a
     * message that a Menagerie member failed to send.
     */
    private static void wakeCommitProcessors() {
        while (true) {
            // Each new role starts a new commit processor.
            Thread[] threads = new Thread[2 * Thread.activeCount()];
            Thread.enumerate(threads);
            for (Thread thread : threads) {
                if (thread instanceof CommitProcessor) {
                    synchronized (thread) {
                        thread.notifyAll();
                    }
                }
            }
            try {
                Thread.sleep(WAKE_INTERVAL_MS);
            } catch (InterruptedException interrupted) {
                return;
            }
        }
    }

    /**
     * Works around a data race that ends the thread that receives election notifications. The member would keep running
     * but never finish another election.
     *
     * <p>This resumes that thread's loop. One notification is lost, and its sender repeats it. Any other exception
     * still ends its thread, so that a test fails if a Menagerie member sends an invalid message.
     */
    private static void resumeElectionReceiverOnRace() throws ClassNotFoundException {
        // This class installs ZooKeeper's logging handler when it is initialized, which would replace ours later.
        Class.forName(NIOServerCnxnFactory.class.getName());
        Thread.UncaughtExceptionHandler logger = Thread.getDefaultUncaughtExceptionHandler();
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            // The handler runs on the failed thread, before that thread exits.
            while (isElectionReceiverRace(thread, error)) {
                System.err.println("test harness: resuming " + thread.getName() + " after " + error);
                try {
                    thread.run();
                    return;
                } catch (Throwable next) {
                    error = next;
                }
            }
            logger.uncaughtException(thread, error);
        });
    }

    /** Matches the field name that Java 15 and later include in the exception's message. */
    private static boolean isElectionReceiverRace(Thread thread, Throwable error) {
        return thread.getName().startsWith("WorkerReceiver[")
            && error instanceof NullPointerException
            && String.valueOf(error.getMessage()).endsWith("self.leader\" is null");
    }
}
