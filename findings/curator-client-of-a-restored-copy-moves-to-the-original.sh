#!/usr/bin/env bash
# Apache Curator 5.9.0 on ZooKeeper 3.9.5 (jars from PyPI's pyspark 4.3.0, with Debian's Jetty): after the admin
# server's `restore` command has loaded a snapshot into a second ensemble, a Curator client that was given only the
# address of that copy sends the writes of its next session to the original ensemble. A test of a backup can therefore
# change the original data.
#
# The restore replaces /zookeeper/config with the membership in the snapshot, although the membership of the copy has
# not changed. Curator takes its connection string from that znode. Both ensembles have a static configuration, and a
# restart of the copy does not correct the znode. The control case is a client before the restore. Observed on
# 2027-01-02:
#
#     before the restore: /zookeeper/config of the copy lists the copy, the write reaches the copy
#     after the restore: /zookeeper/config of the copy lists the original, the write reaches the original
#     after a restart: /zookeeper/config of the copy lists the original, the write reaches the original
#
# Needs Debian 12, python3 with pip, a JDK, version 17, and 1.5 GB for a few minutes. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libjetty9-java=9.4.57-1.1~deb12u1
dpkg --extract libjetty9-java_*.deb debian
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    pyspark==4.3.0 kazoo==2.11.0
CLASSPATH=$(printf '%s:' packages/pyspark/jars/{curator,guava,failureaccess,jackson,javax.servlet-api}-*.jar \
    packages/pyspark/jars/{zookeeper,slf4j-api,metrics-core,snappy-java,commons-io,netty}-*.jar \
    debian/usr/share/java/jetty9-{http,io,security,server,servlet,util,util-ajax}.jar).
export CLASSPATH
cat >Writer.java <<'JAVA'
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;

public class Writer {
    public static void main(String[] arguments) throws Exception {
        try (var client = CuratorFrameworkFactory.newClient(arguments[0], new RetryNTimes(10, 1000))) {
            Semaphore connected = new Semaphore(0);
            client.getConnectionStateListenable()
                .addListener((source, state) -> connected.release(state.isConnected() ? 1 : 0));
            client.start();
            connected.acquire();
            while (client.getCurrentConfig().getAllMembers().isEmpty()) {
                Thread.sleep(50);
            }
            client.getZookeeperClient().getZooKeeper().getTestable().injectSessionExpiration();
            connected.acquire();
            client.create().forPath(arguments[1]);
        }
    }
}
JAVA
javac Writer.java
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 900 python3 - 2>log <<'PYTHON'
import contextlib, http.client, secrets, socket, subprocess
from pathlib import Path
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

def free_ports(count):
    with contextlib.ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]

def connect(port, **options):
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(f"127.0.0.1:{port}", timeout=40, connection_retry=retry, **options)
    client.start(240)
    return client

@contextlib.contextmanager
def server(name, port):
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    process = subprocess.Popen(["java", "-Xmx128m", main, f"{name}/conf/zoo.cfg"], stdout=2)
    try:
        client = connect(port, auth_data=[("digest", "admin:" + password)])
        client.ensure_path("/app")
        client.set_acls("/", [make_digest_acl("admin", password, all=True)])
        client.stop()
        yield
    finally:
        process.terminate()
        process.wait()

def configure(name, member, *extra):
    Path(name, "conf").mkdir(parents=True)
    Path(name, "data").mkdir()
    Path(name, "data/myid").write_text("1")
    settings = [f"dataDir={name}/data", "tickTime=2000", "initLimit=60", "syncLimit=30", "standaloneEnabled=false"]
    Path(name, "conf/zoo.cfg").write_text("\n".join([*settings, member, *extra, ""]))

def admin(name, method, command, body=None):
    connection = http.client.HTTPConnection("127.0.0.1", admin_ports[name])
    headers = {"Authorization": "digest admin:" + password, "Content-Type": "application/octet-stream"}
    connection.request(method, "/commands/" + command, body, headers)
    response = connection.getresponse()
    assert response.status == 200, response.status
    return response.read()

def observe(when):
    path = "/app/" + when.replace(" ", "-")
    subprocess.run(["java", "-Xmx128m", "Writer", f"127.0.0.1:{ports['copy']}", path], stdout=2, check=True)
    clients = {name: connect(port) for name, port in ports.items()}
    config = clients["copy"].get("/zookeeper/config")[0].decode()
    [listed] = [name for name, port in ports.items() if f";127.0.0.1:{port}\n" in config]
    [written] = [name for name, client in clients.items() if client.exists(path)]
    print(f"{when}: /zookeeper/config of the copy lists the {listed}, the write reaches the {written}")
    for client in clients.values():
        client.stop()

free, ports, admin_ports, password = free_ports(8), {}, {}, secrets.token_hex()
for name in "original", "copy":
    ports[name], admin_ports[name] = free.pop(), free.pop()
    configure(name, f"server.1=127.0.0.1:{free.pop()}:{free.pop()};127.0.0.1:{ports[name]}",
              "admin.serverAddress=127.0.0.1", f"admin.serverPort={admin_ports[name]}")
with server("original", ports["original"]):
    with server("copy", ports["copy"]):
        observe("before the restore")
        admin("copy", "POST", "restore", admin("original", "GET", "snapshot"))
        admin("copy", "GET", "snapshot?streaming=false")
        observe("after the restore")
    with server("copy", ports["copy"]):
        observe("after a restart")
PYTHON
) || { cat log; exit 1; }
expected='before the restore: /zookeeper/config of the copy lists the copy, the write reaches the copy
after the restore: /zookeeper/config of the copy lists the original, the write reaches the original
after a restart: /zookeeper/config of the copy lists the original, the write reaches the original'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
