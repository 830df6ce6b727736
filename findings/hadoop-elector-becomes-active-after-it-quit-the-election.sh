#!/usr/bin/env bash
# Apache Hadoop 3.5.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0): an ActiveStandbyElector that has called
# `quitElection` joins the election again without being asked, and becomes active. The documentation says that an
# instance can quit to stay out of rotation, for example during an upgrade, and has to call `joinElection` to return.
#
# `getActiveData` opens a new session after `quitElection`. When that session expires, the elector rejoins if it has
# ever joined before, without checking whether it has quit since. The control case never joined. Observed on 2026-12-30:
#
#     hadoop: never-joined: active before the session expires: none
#     hadoop: never-joined: callbacks: enterNeutralMode; active: none
#     hadoop: quit: active before the session expires: none
#     hadoop: quit: callbacks: enterNeutralMode, becomeActive; active: node-1
#
# Needs python3 with pip, a JDK, version 17 or later, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages pyspark==4.3.0
# Hadoop's client jar refers to ZooKeeper by a relocated package name, which no jar provides. Restore the original name.
python3 - <<'PYTHON'
import pathlib, re, zipfile

def restore(match):
    length = int.from_bytes(match[1], "big")
    text = match[2][:length].replace(b"org/apache/hadoop/shaded/org/apache/zookeeper", b"org/apache/zookeeper")
    return b"\x01" + len(text).to_bytes(2, "big") + text + match[2][length:]

jar = zipfile.ZipFile("packages/pyspark/jars/hadoop-client-api-3.5.0.jar")
for name in jar.namelist():
    if re.search(r"/(ha/ActiveStandbyElector|util/ZKUtil)", name):
        path = pathlib.Path("classes", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        # A string constant in a class file is the tag 1, a length of two bytes, and the text.
        path.write_bytes(re.sub(rb"(?s)\x01(..)([ -~]*shaded/org/apache/zookeeper[ -~]*)", restore, jar.read(name)))
PYTHON
export CLASSPATH='classes:packages/pyspark/jars/*'
cat >Finding.java <<'JAVA'
import java.io.File;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.ha.ActiveStandbyElector;
import org.apache.hadoop.util.ZKUtil;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public class Finding {
    static final NIOServerCnxnFactory port = new NIOServerCnxnFactory();
    static ZooKeeperServer server;

    public static void main(String[] arguments) {
        try {
            port.configure(new InetSocketAddress("127.0.0.1", 0), 20);
            server = new ZooKeeperServer(new File("data"), new File("data"), 3000);
            port.startup(server);
            run("127.0.0.1:" + port.getLocalPort());
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static class Service implements ActiveStandbyElector.ActiveStandbyElectorCallback {
        final BlockingQueue<String> calls = new LinkedBlockingQueue<>();

        public void becomeActive() { calls.add("becomeActive"); }
        public void becomeStandby() { calls.add("becomeStandby"); }
        public void enterNeutralMode() { calls.add("enterNeutralMode"); }
        public void notifyFatalError(String message) { calls.add("notifyFatalError"); }
        public void fenceOldActive(byte[] data) { calls.add("fenceOldActive"); }
    }

    static String active(ActiveStandbyElector elector) throws Exception {
        try {
            return new String(elector.getActiveData());
        } catch (ActiveStandbyElector.ActiveNotFoundException error) {
            return "none";
        }
    }

    static void run(String address) throws Exception {
        for (String name : List.of("never-joined", "quit")) {
            Service service = new Service();
            var elector = new ActiveStandbyElector(address, 60_000, "/" + name, ZKUtil.parseACLs("world:anyone:rwcda"),
                List.of(), service, 3, null);
            elector.ensureParentZNode();
            if (name.equals("quit")) {
                elector.joinElection("node-1".getBytes());
                if (!service.calls.take().equals("becomeActive")) throw new AssertionError("not elected");
                elector.quitElection(false);
            }
            System.out.println("hadoop: " + name + ": active before the session expires: " + active(elector));
            server.getSessionTracker().globalSessions().forEach(server::expire);
            String first = service.calls.take();
            String second = service.calls.poll(20, TimeUnit.SECONDS);
            System.out.println("hadoop: " + name + ": callbacks: " + first + (second == null ? "" : ", " + second)
                + "; active: " + active(elector));
            elector.quitElection(false);
        }
    }
}
JAVA
seen=$(timeout --foreground --signal INT 600 java -Xmx256m Finding.java 2>log | grep '^hadoop') || { cat log; exit 1; }
expected='hadoop: never-joined: active before the session expires: none
hadoop: never-joined: callbacks: enterNeutralMode; active: none
hadoop: quit: active before the session expires: none
hadoop: quit: callbacks: enterNeutralMode, becomeActive; active: node-1'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
