"""Shared helpers for these scripts: a temporary folder, pinned packages, and a three-member Menagerie ensemble.

Set MENAGERIE_BINARY to use a prebuilt binary; otherwise cargo builds one.
"""

import contextlib
import json
import os
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
PAGE = HERE / "../../book/src/operating/works-with.md"
# Timeout for every wait, in seconds. It is long because the machine may be busy.
TIMEOUT = 300
# These runs are too short to gain from Java's optimizing compiler.
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:-UsePerfData"

_cleanup = contextlib.ExitStack()
_transcript = []
# Ports below the system's ephemeral range, so that an outgoing connection cannot take a port that was picked.
_ports = iter(random.sample(range(15000, 32000), 1000))


def run(scenario, is_in_book=False):
    """Calls `scenario` in a temporary folder, stops the processes that it started, and prints `ok` on success.

    With `is_in_book`, the transcript must match the one on the book's "Works with" page, except for member ids.
    """
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    os.environ["MENAGERIE_BINARY"] = os.path.abspath(os.environ.get("MENAGERIE_BINARY") or _build())
    with tempfile.TemporaryDirectory(prefix="works-with-") as folder, _cleanup:
        os.chdir(folder)
        os.environ["JAVA_TOOL_OPTIONS"] = f"{JAVA_OPTIONS} -Djava.io.tmpdir={folder}"
        try:
            scenario()
        except Exception:
            for log in sorted(Path().glob("*.log")):
                print(f"--- the end of {log}", *lines(log)[-25:], sep="\n", file=sys.stderr)
            raise
    if is_in_book:
        texts = PAGE.read_text(), "\n".join(_transcript)
        page, transcript = (re.sub(r"member \d", "member", text) for text in texts)
        if f"```text\n{transcript}\nok\n```" not in page:
            raise AssertionError(f"{PAGE.name} shows a different transcript")
    print("ok")


def report(line):
    """Prints a line of the run's transcript."""
    _transcript.append(line)
    print(line)


def install(*packages, python=sys.executable):
    """Installs the versions in constraints.txt for this script and its children. Returns their folder."""
    folder = Path("packages").resolve()
    pip = [sys.executable, "-m", "pip", "--python", python, "install", "--no-compile"]
    output([*pip, "--target", folder, "--constraint", HERE / "constraints.txt", *packages], timeout=None)
    os.environ["PYTHONPATH"] = str(folder)
    sys.path.insert(0, str(folder))
    return folder


def output(command, timeout=TIMEOUT, **options):
    """Runs a command to completion and returns its standard output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False, **options)
    if done.returncode:
        raise ChildProcessError(f"{command[0]} exited with {done.returncode}: {done.stderr}")
    return done.stdout.strip()


def start(name, command, **options):
    """Starts a process that prints to NAME.log. It is killed with its children at the end of the run."""
    with open(f"{name}.log", "ab") as log:
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True, **options
        )
    at_end(kill, process)
    return process


def kill(process):
    """Sends SIGKILL to a process that `start` returned, and to its group."""
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def at_end(function, *arguments):
    """Registers a cleanup function. Cleanups run at the end of the run, in reverse order of registration."""
    _cleanup.callback(function, *arguments)


def wait_for(description, condition, errors=OSError):
    """Polls `condition` and returns its first true value. An exception among `errors` counts as false."""
    deadline, last = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except errors as error:
            last = error
        time.sleep(0.5)
    raise TimeoutError(f"waited {TIMEOUT} s for {description}") from last


def check(claim, actual, expected):
    """Prints a claim if it is true, and fails otherwise."""
    if actual != expected:
        raise AssertionError(f"check failed: {claim}. Expected {expected!r}, got {actual!r}")
    report(claim)


def lines(file):
    """Returns the lines of a file."""
    return Path(file).read_text(errors="replace").splitlines()


def get_json(port, path):
    """Fetches JSON from a local HTTP port, bypassing any proxy."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}{path}", timeout=60) as response:
        return json.load(response)


def free_port():
    """Returns a free port on 127.0.0.1 that no earlier call returned."""
    for port in _ports:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise OSError("no free port")


class Ensemble:
    """Three members on 127.0.0.1 with default settings. `hosts` is their connect string."""

    def __init__(self):
        self._ports = {number: free_port() for number in (1, 2, 3)}
        self.addresses = [f"127.0.0.1:{port}" for port in self._ports.values()]
        self.hosts = ",".join(self.addresses)
        shared = ["tickTime=2000", "initLimit=10", "syncLimit=5", "clientPortAddress=127.0.0.1"]
        shared += [f"server.{number}=127.0.0.1:{free_port()}:{free_port()}" for number in self._ports]
        self._members = {}
        for number, port in self._ports.items():
            data = Path(f"member-{number}").resolve()
            data.mkdir()
            (data / "myid").write_text(f"{number}\n")
            (data / "zoo.cfg").write_text("\n".join([f"dataDir={data}", f"clientPort={port}", *shared, ""]))
            self._members[number] = start(data.name, [os.environ["MENAGERIE_BINARY"], "server", data / "zoo.cfg"])
        report(f"Menagerie: three members run, member {wait_for('a leader', self._leader)} leads")

    def kill_leader(self):
        """Sends SIGKILL to the leader, and returns when the other two serve again."""
        old = wait_for("a leader", self._leader)
        kill(self._members.pop(old))
        report(f"Menagerie: killed member {old}, now member {wait_for('a new leader', self._leader)} leads")

    def _leader(self):
        modes = {self._mode(number): number for number in self._members}
        return modes["leader"] if set(modes) == {"leader", "follower"} else None

    def _mode(self, number):
        with socket.create_connection(("127.0.0.1", self._ports[number]), timeout=60) as connection:
            connection.sendall(b"srvr")
            return next((line.split()[1] for line in connection.makefile() if line.startswith("Mode:")), None)


def _build():
    print("building menagerie")
    command = "cargo build -p menagerie --message-format json"
    messages = map(json.loads, output(command.split(), timeout=None, cwd=HERE).splitlines())
    return next(message["executable"] for message in messages if message.get("executable"))
