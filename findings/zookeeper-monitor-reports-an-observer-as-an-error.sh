#!/usr/bin/env bash
# zookeeper_monitor 0.3.0 with Tornado 4.5.3 (PyPI) on ZooKeeper 3.8.0 (Debian): a healthy observer has the health
# ERROR, and `srvr`, `stat` and `mntr` return False for it instead of its statistics.
#
# The parser rejects a reply unless its mode is `leader` or `follower`. The package describes itself as a general
# wrapper for the four-letter commands, and does not mention this limit. Observed on 2026-12-30:
#
#     follower: health OK; srvr, stat and mntr return dict, dict, dict
#     leader: health OK; srvr, stat and mntr return dict, dict, dict
#     observer: health ERROR; srvr, stat and mntr return False, False, False
#
# Needs Debian 12 on amd64, micromamba, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge python=3.6.15 pip >log 2>&1 ||
    { cat log; exit 1; }
env/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --target packages \
    zookeeper-monitor==0.3.0 tornado==4.5.3 >log 2>&1 || { cat log; exit 1; }
seen=$(PYTHONPATH=packages timeout --foreground --signal INT 600 env/bin/python - 2>log <<'PYTHON'
import atexit, os, re, socket, subprocess, time
from tornado.ioloop import IOLoop
from zookeeper_monitor import zk

def mode(port):
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            match = re.search(r"Mode: (\w+)", connection.makefile().read())
            return match and match[1]
    except OSError:
        return None

probes = [socket.socket() for _ in range(9)]
for probe in probes:
    probe.bind(("127.0.0.1", 0))
ports = [probe.getsockname()[1] for probe in probes]
for probe in probes:
    probe.close()
roles = ["participant", "participant", "observer"]
members = "".join(f"server.{n + 1}=127.0.0.1:{ports[3 + n]}:{ports[6 + n]}:{roles[n]}\n" for n in range(3))
for n in range(3):
    os.mkdir(f"data{n}")
    with open(f"data{n}/myid", "w") as file:
        file.write(str(n + 1))
    with open(f"zoo{n}.cfg", "w") as file:
        file.write(f"dataDir=data{n}\nclientPortAddress=127.0.0.1\nclientPort={ports[n]}\npeerType={roles[n]}\n")
        file.write("initLimit=30\nsyncLimit=30\nadmin.enableServer=false\n4lw.commands.whitelist=*\n" + members)
    server = ["java", "-Xmx128m", "org.apache.zookeeper.server.quorum.QuorumPeerMain", f"zoo{n}.cfg"]
    atexit.register(subprocess.Popen(server, stdout=2).kill)
while not all(map(mode, ports[:3])):
    time.sleep(0.5)
for port in sorted(ports[:3], key=mode):
    host = zk.Host("127.0.0.1", port)
    host.set_timeout(60)
    results = [IOLoop.current().run_sync(command) for command in [host.srvr, host.stat, host.mntr]]
    kinds = ", ".join("dict" if isinstance(result, dict) else str(result) for result in results)
    print(f"{mode(port)}: health {host.health}; srvr, stat and mntr return {kinds}")
PYTHON
) || { cat log; exit 1; }
expected='follower: health OK; srvr, stat and mntr return dict, dict, dict
leader: health OK; srvr, stat and mntr return dict, dict, dict
observer: health ERROR; srvr, stat and mntr return False, False, False'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
