#!/usr/bin/env bash
# Apache ZooKeeper 3.8.0 (Debian): `reconfig -add A -add B` in the shell adds only A, reports the new configuration as
# committed and exits with 0. The usage text of the command marks the whole `[-add ...]` group with `*`, so the option
# appears to be repeatable.
#
# `ReconfigCommand` calls `getOptionValue`, which returns only the first occurrence. A comma-separated list adds both
# members. The new members are observers, which do not have to be running. The source of 3.9.5 is the same. Observed on
# 2026-12-29:
#
#     reconfig -add 2,3: exit code 0, committed: True; members: 1 2 3
#     reconfig -add 4 -add 5: exit code 0, committed: True; members: 1 2 3 4
#
# Needs Debian 12, python3 with pip, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 libcommons-cli-java=1.5.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages kazoo==2.11.0
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-simple metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper commons-cli)
export CLASSPATH
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, base64, contextlib, hashlib, os, re, secrets, socket, subprocess
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE

with contextlib.ExitStack() as stack:
    probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(15)]
    free = [probe.getsockname()[1] for probe in probes]

def member(number, role="observer"):
    port, quorum, election = free[3 * number - 3:3 * number]
    return f"server.{number}=127.0.0.1:{quorum}:{election}:{role};127.0.0.1:{port}"

address, login = f"127.0.0.1:{free[0]}", "super:" + secrets.token_hex()
digest = base64.b64encode(hashlib.sha1(login.encode()).digest()).decode()
os.mkdir("data")
with open("data/myid", "w") as file:
    file.write("1")
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nadmin.enableServer=false\ntickTime=3000\ninitLimit=40\nsyncLimit=40\n")
    file.write(f"standaloneEnabled=false\nreconfigEnabled=true\n{member(1, 'participant')}\n")
    file.write(f"DigestAuthenticationProvider.superDigest=super:{digest}\n")
main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
atexit.register(subprocess.Popen(["java", "-Xmx128m", main, "./zoo.cfg"], stdout=2).kill)
client = KazooClient(address, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})
client.start(300)
# The superuser permits `reconfig`, so that the shell can run it as a single command.
client.add_auth("digest", login)
client.set_acls("/zookeeper/config", OPEN_ACL_UNSAFE)
for name, options in {
    "-add 2,3": ["-add", f"{member(2)},{member(3)}"],
    "-add 4 -add 5": ["-add", member(4), "-add", member(5)],
}.items():
    shell = ["java", "org.apache.zookeeper.ZooKeeperMain", "-server", address, "reconfig", *options]
    result = subprocess.run(shell, stdout=subprocess.PIPE, text=True)
    members = sorted(re.findall(r"server\.(\d)", client.get("/zookeeper/config")[0].decode()))
    print(f"reconfig {name}: exit code {result.returncode}, committed: {'Committed' in result.stdout};",
          f"members: {' '.join(members)}")
client.stop()
PYTHON
) || { cat log; exit 1; }
expected='reconfig -add 2,3: exit code 0, committed: True; members: 1 2 3
reconfig -add 4 -add 5: exit code 0, committed: True; members: 1 2 3 4'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
