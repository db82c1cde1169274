"""A cluster with a process for each log unit, for the scripts beside this one."""
import atexit
import contextlib
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

from free_ports import free_ports

RELEASE = pathlib.Path(__file__).resolve().parents[2] / "target/release"
DFSCTL = os.environ.get("DFSCTL", str(RELEASE / "dfsctl"))
# Longer than any start or repair takes here, also on a busy machine.
PATIENCE = 120


def clean_up_at_sigterm():
    """Makes SIGTERM end the script through its `with` and `finally` blocks, which stop processes and remove directories."""

    def end(*_):
        signal.signal(signal.SIGTERM, lambda *_: None)  # a second signal must not interrupt these blocks
        atexit.register(kill_children)
        sys.exit("ended by a signal")

    signal.signal(signal.SIGTERM, end)


def kill_children():
    """Kills the remaining children of this script, such as the commands of background threads."""
    for children in pathlib.Path("/proc/self/task").glob("*/children"):
        with contextlib.suppress(OSError):  # the thread or its command has just ended
            for child in children.read_text().split():
                os.kill(int(child), signal.SIGKILL)


def until(what, look, patience=PATIENCE):
    """Calls `look` until its result is true, and returns that result."""
    begun = time.monotonic()
    while not (found := look()):
        assert time.monotonic() - begun < patience, f"waited in vain until {what}"
        time.sleep(0.3)
    return found


class Process:
    """One `dfsctl serve`. Its directory may lie elsewhere, for example on a disk of limited size. In `command`, FILE stands
    for its configuration."""

    def __init__(self, cluster, role, more="", directory=None, command="dfsctl serve --config FILE"):
        port, self.metrics = free_ports(2)
        self.cluster, self.address, self.child, self.command = cluster, f"{cluster.host}:{port}", None, command
        self.name, listen = f"{role}-{port}", self.address
        if cluster.link:
            self.address = f"127.0.0.1:{cluster.link.before(port)}"
            more = f'advertise = "{self.address}"\n{more}'
        self.directory = pathlib.Path(directory or cluster.work / self.name)
        self.log = cluster.work / f"{self.name}.log"
        self.config = cluster.work / f"{self.name}.toml"
        sequencer = cluster.sequencer or self.address
        self.config.write_text(
            f'dir = "{self.directory}"\nlisten = "{listen}"\nroles = ["{role}"]\n'
            f'sequencers = ["{sequencer}"]\nmetrics = "127.0.0.1:{self.metrics}"\n{more}'
            f"[cluster]\nlog_replicas = {cluster.log_copies[0]}\nlog_write_quorum = {cluster.log_copies[1]}\n"
            f"file_copies = {cluster.file_copies}\nshard_replicas = {cluster.replicas}\n{cluster.more_of_cluster()}"
        )
        self.start()

    def start(self):
        words = self.command.split()[1:]
        command = [self.cluster.dfsctl, *[str(self.config) if word == "FILE" else word for word in words]]
        if self.cluster.cores:
            command = ["taskset", "-c", ",".join(map(str, self.cluster.cores)), *command]
        with self.log.open("a") as log:
            self.child = subprocess.Popen(command, env=self.cluster.environment, stdout=log, stderr=log)

    def stop(self, how=signal.SIGTERM):
        if self.child:
            self.child.send_signal(how)
            self.child.wait(PATIENCE)
            self.child = None

    def wipe(self):
        """Empties the directory of a stopped process, as if its disk had been exchanged."""
        for entry in self.directory.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()

    def figures(self, name):
        """The labels and the values of a metric."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics}/metrics", timeout=PATIENCE) as answer:
            text = answer.read().decode()
        found = re.findall(rf"^{name}(?:\{{(.*)\}})? (\S+)", text, re.M)
        return [(labels, float(value)) for labels, value in found]


class Cluster:
    """A sequencer, one or more materializers, and any number of log units. At the end of a `with` block all processes
    and `loads` stop, and the logs are shown if it has failed. `log_copies`: how many units store each record of the log,
    and on how many of them it must be before it is acknowledged. `more`: further lines for each materializer.
    `link`: a `Link`, through which all its processes are reached. `cores`: the only cores on which they run."""

    link, host, cores = None, "127.0.0.1", None

    def __init__(
        self, dfsctl, work, units, log_copies=(3, 2), materializers=1, file_copies=3, more="", link=None, cores=None
    ):
        self.prepare(dfsctl, work)
        self.link, self.cores = link, cores
        self.log_copies, self.replicas, self.file_copies = log_copies, materializers, file_copies
        self.others = [Process(self, "sequencer")]
        self.sequencer = self.others[0].address
        self.others += [Process(self, "materializer", more) for _ in range(materializers)]
        self.units = [Process(self, "unit") for _ in range(units)]

    def prepare(self, dfsctl, work):
        """Sets up a cluster without processes. A subclass that starts its own calls this instead of `__init__`."""
        clean_up_at_sigterm()
        self.dfsctl, self.work, self.sequencer = os.path.abspath(dfsctl), pathlib.Path(work), None
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(work), "DFSCTL_CONFIG": str(self.work / "config.toml")}
        self.loads, self.others, self.units = [], [], []

    def more_of_cluster(self):
        """Further lines for the section [cluster] of every process."""
        return ""

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        try:
            if failure:
                self.show_logs()
        finally:
            self.stop()

    @property
    def materializers(self):
        return self.others[1:]

    def add_unit(self, more="", directory=None):
        self.units.append(Process(self, "unit", more, directory))
        return self.units[-1]

    def call(self, *words, **options):
        return subprocess.run([self.dfsctl, *map(str, words)], env=self.environment, capture_output=True, **options)

    def run(self, *words):
        return self.run_bytes(*words).decode()

    def run_bytes(self, *words):
        done = self.call(*words)
        if done.returncode:
            raise AssertionError(f"dfsctl {' '.join(map(str, words))}: {done.returncode}\n{done.stderr.decode()}")
        return done.stdout

    def json(self, *words):
        return json.loads(self.run(*words, "-o", "json"))

    def connect(self):
        self.run("connect", self.sequencer, "--timeout", "2m")
        self.wait_until_healthy()

    def wait_until_healthy(self, patience=PATIENCE):
        """Waits until `status` has nothing to say and all units are there. Returns the seconds."""
        begun = time.monotonic()
        while True:
            status = self.call("status", "-o", "json")
            answer = json.loads(status.stdout or "{}")
            if status.returncode == 0 and len(answer["units"]) >= len(self.units):
                return time.monotonic() - begun
            waited = time.monotonic() - begun
            assert waited < patience, f"not healthy: {answer.get('problems')} {status.stderr.decode()}"
            time.sleep(0.3)

    def figures(self, name):
        """A metric of all units."""
        return [figure for unit in self.units for figure in unit.figures(name)]

    def store_files(self, directory, count, file_bytes, seed):
        """Stores files with random bytes. Returns their digests by their paths."""
        chance, local = random.Random(seed), self.work / "local" / pathlib.Path(directory).name
        local.mkdir(parents=True)
        for number in range(count):
            (local / str(number)).write_bytes(chance.randbytes(file_bytes))
        self.run("put", "-q", local, directory)
        return {f"{directory}/{path.name}": digest(path.read_bytes()) for path in local.iterdir()}

    def stop(self):
        for load in self.loads:
            load.child.kill()
            load.child.wait()
        for process in self.units + self.others:
            process.stop()

    def show_logs(self):
        for log in sorted(self.work.glob("*.log")):
            print(f"--- {log.name}\n{log.read_text(errors='replace')[-3000:]}", file=sys.stderr)


@contextlib.contextmanager
def cluster_from_flags(parser, more=""):
    """Adds the shared flags to those of a script, and runs a cluster with one log unit in a temporary directory. Returns
    the connected cluster and the arguments. `more`: further lines for each materializer."""
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--replicas", type=int, default=2, help="the number of materializers")
    parser.add_argument("--dir", "--directory", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix=f"{pathlib.Path(parser.prog).stem}-", dir=arguments.dir) as work,
        Cluster(arguments.dfsctl, work, 1, (1, 1), arguments.replicas, file_copies=1, more=more) as cluster,
    ):
        cluster.connect()
        yield cluster, arguments


class Disks:
    """Small disks in memory, each for the directory of one process. They are removed at the end of a `with` block. Needs
    root."""

    def __init__(self, work, megabytes):
        self.work, self.megabytes, self.mounted = pathlib.Path(work), megabytes, []

    def add(self):
        disk = self.work / f"disk-{len(self.mounted)}"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={self.megabytes}m", "dfs-test", str(disk)], check=True)
        self.mounted.append(disk)
        return disk

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for disk in self.mounted:
            subprocess.run(["umount", str(disk)], check=False)


class Reader(threading.Thread):
    """Reads files again and again until it is stopped, and compares them with what was stored."""

    def __init__(self, cluster, stored, seed):
        super().__init__(daemon=True)
        self.cluster, self.stored, self.chance = cluster, stored, random.Random(seed)
        self.over, self.reads, self.wrong = threading.Event(), 0, []

    def run(self):
        while not self.over.is_set():
            path, content = self.chance.choice(self.stored)
            read = self.cluster.call("cat", path)
            self.reads += 1
            if read.returncode or read.stdout != content:
                same = "" if read.returncode else ", with other bytes"
                self.wrong.append(f"{path}: exit code {read.returncode}{same}: {read.stderr.decode()}")


def digest(content):
    return hashlib.sha256(content).hexdigest()


class Client(threading.Thread):
    """Stores, reads and deletes files below `directory` until it is stopped. It also reads the files that are `kept`, whose
    digests it knows by their paths."""

    KEEPS = 20

    def __init__(self, cluster, directory, kept, seed, file_bytes=50_000):
        super().__init__(daemon=True)
        self.cluster, self.directory, self.kept, self.file_bytes = cluster, directory, kept, file_bytes
        self.chance, self.over, self.stored = random.Random(seed), threading.Event(), {}
        self.requests, self.longest, self.failed = 0, 0.0, []

    def request(self, *words, **options):
        begun = time.monotonic()
        done = self.cluster.call(*words, **options)
        self.longest = max(self.longest, time.monotonic() - begun)
        self.requests += 1
        if done.returncode:
            self.failed.append(f"{' '.join(words)}: {done.returncode}: {done.stderr.decode()}")
        return done.stdout

    def run(self):
        while not self.over.wait(0.2):
            path, content = f"{self.directory}/{self.requests}", self.chance.randbytes(self.file_bytes)
            self.request("put", "-q", "-", path, input=content)
            self.stored[path] = digest(content)
            path, expected = self.chance.choice([*self.kept.items(), *self.stored.items()])
            if digest(self.request("cat", path)) != expected:
                self.failed.append(f"{path} has other bytes")
            if len(self.stored) > self.KEEPS:
                path = next(iter(self.stored))
                self.request("rm", "-q", path)
                del self.stored[path]

    def end(self):
        """Stops it. Nothing may have failed, and all files must still be the same. Returns their number."""
        self.over.set()
        self.join(PATIENCE)
        assert not self.failed, "\n".join(self.failed)
        files, back = {**self.kept, **self.stored}, self.cluster.work / "back"
        self.cluster.run("get", "-q", "/", back)
        for path, expected in files.items():
            assert digest((back / path[1:]).read_bytes()) == expected, f"{path} has changed"
        return len(files)
