#!/usr/bin/env python3
"""Runs real programs on two machines at once. Each machine is a network namespace with a mount of one cluster of three nodes.

Needs root, and these packages of Debian: linux-source make gcc flex bison bc git rsync sqlite3 postgresql

unpack    Each machine unpacks half of the sources of Linux, and tar compares that half on the other machine.
build     One machine builds init/ in the smallest configuration while the other builds kernel/time/. Then each finds nothing
          to build in the part of the other. The whole kernel is not built.
git       One machine clones a repository of the tree, and the other changes and commits files. `git gc` and `git fsck` run
          on one machine while `git status` runs on the other. Git does not look for deltas.
rsync     One machine copies the tree from the local disk with `rsync -a`. The same command on the other moves nothing.
sqlite    Both machines write one database with a rollback journal, and two processes of one machine write another with WAL.
postgres  PostgreSQL is killed under load, and started on the other machine. The second time, its mount is killed with it.

Each change of a file waits for a commit, so tar, the checkout of git and the first rsync run as several processes.
`build` needs `unpack`. With --only, the tree is smaller, and cannot be built.
"""
import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time
from functools import partial

from cluster import DFSCTL, PATIENCE, until
from mount import Mount, run
from own_network import enter_own_network, ip
from three_nodes import ThreeNodes

CLUSTER = "10.27.0.1"
BUILT = ["init/", "kernel/time/"]
GIT = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "gc.auto=0", "-c", "core.compression=1", "-c", "pack.window=0"]
ACCOUNTS = """create table accounts (id integer primary key, balance integer);
insert into accounts with recursive ids(id) as (select 0 union all select id + 1 from ids where id < 999) select id, 0 from ids;
create table transfers (number integer, note text);
create index numbers on transfers (number);
"""


class Machine:
    """A network namespace with a veth to that of the cluster. It has the methods of a cluster that a mount needs."""

    def __init__(self, cluster, number, ending):
        self.cluster, self.work, self.ending, self.name = cluster, cluster.work, ending, f"dfs-{os.getpid()}-{number}"
        ip(f"netns add {self.name}")
        ending.callback(ip, f"netns delete {self.name}")
        ip(f"link add to-{number} type veth peer name wire netns {self.name}")
        for namespace, device, host in [("", f"to-{number}", 1), (f"-n {self.name}", "wire", 2)]:
            ip(f"{namespace} address add 10.27.{number}.{host}/24 dev {device}")
            ip(f"{namespace} link set {device} up")
        ip(f"-n {self.name} link set lo up")
        ip(f"-n {self.name} route add {CLUSTER} via 10.27.{number}.1")
        # `ip netns exec` would also hide its mounts from this script.
        self.entering = ["nsenter", f"--net=/run/netns/{self.name}"]
        self.mount = ending.enter_context(Mount(self, self.name, "--allow-other"))
        self.path = self.mount.path

    def call(self, *words, **options):
        words = [*self.entering, self.cluster.dfsctl, *map(str, words)]
        return subprocess.run(words, env=self.cluster.environment, capture_output=True, **options)

    json, run_bytes = ThreeNodes.json, ThreeNodes.run_bytes

    def run(self, *words):
        return self.run_bytes(*words).decode()

    def shell(self, *words, within="."):
        """Runs a program in a directory of the mount."""
        return run(*self.entering, *words, cwd=self.path / within)

    def start(self, *words, **options):
        child = subprocess.Popen([*self.entering, *map(str, words)], cwd="/", text=True, start_new_session=True, **options)
        self.ending.callback(kill_with_children, child)
        return child

    def lose_mount(self):
        """Does to the mount what a loss of power does."""
        os.kill(self.mount.pid, signal.SIGKILL)
        self.run("umount", "--force", self.path)

    def mount_again(self):
        self.path.rmdir()
        self.mount.__init__(self, self.name, "--allow-other")


def kill_with_children(child):
    """Each child of PostgreSQL has a process group of its own."""
    if child.poll() is not None:
        return
    child.send_signal(signal.SIGSTOP)
    children = pathlib.Path(f"/proc/{child.pid}/task/{child.pid}/children").read_text().split()
    # Their parent is stopped, so it cannot reap them, and their ids stay valid.
    for pid in children:
        os.kill(int(pid), signal.SIGKILL)
    until("its children have ended", lambda: all(") Z " in pathlib.Path(f"/proc/{pid}/stat").read_text() for pid in children))
    child.kill()
    child.wait(PATIENCE)


def at_once(*calls):
    pool = concurrent.futures.ThreadPoolExecutor(len(calls))
    jobs = [pool.submit(call) for call in calls]
    pool.shutdown(wait=False)  # after a failure or a signal, the other programs may end only with their mount
    return [job.result() for job in jobs]


@contextlib.contextmanager
def timed(what):
    begun = time.monotonic()
    yield
    print(f"  {what}: {time.monotonic() - begun:.1f} s", flush=True)


def local_tree(arguments, local):
    """Unpacks the sources on the local disk, once. Returns their directory."""
    tree = local / "tree"
    if not tree.exists():
        tree.mkdir()
        wanted = ["--wildcards", "--no-wildcards-match-slash", *(f"*/{it}" for it in arguments.only)]
        run("tar", "xf", arguments.source, "-C", tree, "--strip-components=1", *wanted)
        files = [path for path in tree.rglob("*") if path.is_symlink() or not path.is_dir()]
        spare = [path for path in files if path.suffix in (".c", ".h") and path.is_relative_to(tree / "drivers")]
        spare = sorted(spare)[: max(0, len(files) - arguments.files)]
        for path in spare:
            path.unlink()
        size = run("du", "-sm", "--apparent-size", tree).split()[0]
        print(f"  {arguments.source.name}: {len(files) - len(spare)} files, {size} MiB", flush=True)
    return tree


def divided(tree, count, *tests):
    """Returns the paths that pass these tests of `find`, in equal parts. Neighbours are mostly in the same part."""
    paths = run("find", ".", *tests, cwd=tree).splitlines()
    return [paths[len(paths) * number // count : len(paths) * (number + 1) // count] for number in range(count)]


def lists_of_files(tree, count):
    lists = [tree.parent / f"{number}.list" for number in range(count)]
    for path, names in zip(lists, divided(tree, count, "!", "-type", "d")):
        path.write_text("".join(f"{name}\n" for name in names))
    return lists


def make_directories(machines, tree, name):
    """Processes of tar can fail if they make the same directory. Those of `mkdir -p` must not."""
    parts = [[f"{name}/{it}" for it in part] for part in divided(tree, len(machines), "-type", "d")]
    with timed(f"mkdir -p of {sum(map(len, parts))} directories"):
        at_once(*(partial(machine.shell, "mkdir", "-p", name, *part) for machine, part in zip(machines, parts)))


def unpack(a, b, local, arguments):
    tree, machines = local_tree(arguments, local), [a, b] * arguments.jobs
    archives = [local / f"{number}.tar" for number in range(len(machines))]
    for archive, names in zip(archives, lists_of_files(tree, len(machines))):
        run("tar", "cf", archive, "-C", tree, "--verbatim-files-from", "-T", names)
    make_directories(machines, tree, "tree")
    for action, by in [("--extract", machines), ("--compare", machines[::-1])]:
        with timed(f"tar {action}"):
            at_once(*(partial(machine.shell, "tar", action, "-f", archive, within="tree") for machine, archive in zip(by, archives)))
    for archive in archives:
        archive.unlink()


def build(a, b, _local, _arguments):
    def make(machine, number, *targets):
        # Below the sources, all paths are relative, and so the same on both machines.
        return machine.shell("make", "-j8", f"O=built-{number}", "ARCH=x86", "KCFLAGS=-w", *targets, within="tree")

    with timed("make tinyconfig"):
        at_once(partial(make, a, 0, "tinyconfig"), partial(make, b, 1, "tinyconfig"))
    with timed(f"make {' and '.join(BUILT)}"):
        first = at_once(partial(make, a, 0, BUILT[0]), partial(make, b, 1, BUILT[1]))
    with timed("make on the other machine"):
        second = at_once(partial(make, b, 0, BUILT[0]), partial(make, a, 1, BUILT[1]))
    assert all(" CC " in said for said in first) and not any(" CC " in said for said in second), second


def git(a, b, local, arguments):
    def on(machine, *words, within="clone"):
        return machine.shell(*GIT, "-c", f"checkout.workers={2 * arguments.jobs}", *words, within=within)

    def check(machine):
        assert (status := on(machine, "--no-optional-locks", "status", "--porcelain")) == "", status[:1000]

    origin, tree = local / "origin.git", local_tree(arguments, local)
    run(*GIT, "init", "-q", "--bare", origin)
    for words in [["add", "--force", "."], ["commit", "-qm", "all"]]:
        run(*GIT, "-c", "core.bigFileThreshold=1", "--git-dir", origin, "--work-tree", tree, *words, cwd=tree)
    with timed("git clone"):
        on(a, "clone", "-q", f"file://{origin}", "clone", within=".")
    for name in ["git status on the other machine", "git status again"]:
        with timed(name):
            check(b)
    changed = on(b, "ls-files", "mm/*.c").split()
    with timed(f"git commit of {len(changed)} files"):
        b.shell("sed", "-i", "$a/* changed */", *changed, within="clone")
        on(b, "commit", "-qam", "changed")
    with timed("git gc beside git status"):
        at_once(partial(on, a, "gc", "-q"), partial(check, b))
    with timed("git fsck beside git status"):
        at_once(partial(on, b, "fsck", "--full"), partial(check, a))
    assert on(a, "diff", "--name-only", "HEAD~", "HEAD").split() == changed


def rsync(a, b, local, arguments):
    tree, count = local_tree(arguments, local), 2 * arguments.jobs
    lists = [f"--files-from={it}" for it in lists_of_files(tree, count)]
    make_directories([a] * count, tree, "copy")
    with timed("the first rsync"):
        at_once(*(partial(a.shell, "rsync", "-a", "--omit-dir-times", it, tree, "copy") for it in lists))
        a.shell("rsync", "-a", "--include=*/", "--exclude=*", f"{tree}/", "copy")  # the times of the directories
    with timed("the second rsync"):
        assert (moved := b.shell("rsync", "-ai", f"{tree}/", "copy")) == "", moved[:1000]


def transfer(number):
    """Returns a transaction that keeps the sum of all balances."""
    moves = [f"update accounts set balance = balance + {change} where id = {id % 1000};" for id, change in [(number, 7), (number * 31, -7)]]
    return f"begin; insert into transfers values ({number}, '{os.urandom(500).hex()}'); {' '.join(moves)} commit;\n"


def sqlite(a, b, local, arguments):
    for mode, machines in [("delete", [a, b]), ("wal", [a, a])]:
        def writer(number):
            script = local / f"{mode}-{number}.sql"
            script.write_text("".join(transfer(it) for it in range(number, arguments.transactions, 2)).replace("begin", "begin immediate"))
            return lambda: machines[number].shell("sqlite3", "-bail", f"{mode}.db", f".timeout {PATIENCE * 1000}", f".read {script}")

        assert a.shell("sqlite3", f"{mode}.db", f"pragma journal_mode = {mode}", ACCOUNTS) == f"{mode}\n"
        with timed(f"{arguments.transactions} transactions with journal_mode {mode}"):
            at_once(writer(0), writer(1))
        checks = ["pragma integrity_check", "select count(distinct number) from transfers", "select sum(balance) from accounts"]
        assert (found := b.shell("sqlite3", f"{mode}.db", *checks).split()) == ["ok", str(arguments.transactions), "0"], found


def postgres(a, b, local, arguments):
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), key=lambda it: float(it.parent.name))
    as_owner = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
    login = ["-h", "127.0.0.1", "-U", "postgres"]
    psql = [programs / "psql", *login, "-XqAt", "-v", "ON_ERROR_STOP=1"]

    def start(machine):
        # After a crash, a file with its process id is left. That id belongs to the other machine.
        (machine.path / "postgres/postmaster.pid").unlink(missing_ok=True)
        settings = ["-k", "", "-h", "127.0.0.1", "-c", "shared_memory_type=mmap", "-c", "dynamic_shared_memory_type=mmap"]
        with (machine.work / "postgres.log").open("a") as log:
            server = machine.start(*as_owner, programs / "postgres", "-D", machine.path / "postgres", *settings, stderr=log)
        is_ready = [*machine.entering, programs / "pg_isready", "-q", *login]
        until("PostgreSQL is ready", lambda: server.poll() is not None or subprocess.run(is_ready).returncode == 0, 5 * PATIENCE)
        assert server.poll() is None, "PostgreSQL has ended"
        return server

    (a.path / "postgres").mkdir()
    shutil.chown(a.path / "postgres", "postgres", "postgres")
    with timed("initdb"):
        a.shell(*as_owner, programs / "initdb", "--data-checksums", "--locale=C", "postgres")
    server, acknowledged, count = start(a), set(), arguments.transactions
    a.shell(*psql, "-c", ACCOUNTS, "-c", "create extension amcheck")
    for turn, (here, there) in enumerate([(a, b), (b, a)]):
        # There are more transactions than can end before the kill, and a checkpoint is among them.
        numbers, script = range(10 * count * turn, 10 * count * (turn + 1)), local / "postgres.sql"
        script.write_text("".join(f"{transfer(it)}\\echo {it}\n" + "checkpoint;\n" * (it == numbers[count // 2]) for it in numbers))
        with timed(f"{count} transactions"):
            client = here.start(*psql, "-f", script, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
            acknowledged |= {int(client.stdout.readline()) for _ in range(count)}
        if turn:
            here.lose_mount()
        kill_with_children(server)
        acknowledged |= set(map(int, client.stdout))
        assert client.wait(PATIENCE), "the kill came after the last transaction"
        with timed(f"recovery on the other machine, after a kill {'with' if turn else 'without'} the mount"):
            server = start(there)
        assert acknowledged <= set(map(int, there.shell(*psql, "-c", "select number from transfers").split())), "a transaction is lost"
        assert there.shell(*psql, "-c", "select sum(balance) from accounts") == "0\n"
        there.shell(programs / "pg_amcheck", *login, "--heapallindexed", "postgres")
    server.send_signal(signal.SIGINT)
    assert server.wait(PATIENCE) == 0
    b.mount_again()
    b.shell(*as_owner, programs / "pg_checksums", "postgres")


def main():
    parts = {part.__name__: part for part in [unpack, build, git, rsync, sqlite, postgres]}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--parts", default=",".join(parts), help="default: all")
    newest = max(pathlib.Path("/usr/src").glob("linux-source-*.tar.xz"), default=None)
    parser.add_argument("--source", type=pathlib.Path, default=newest, required=not newest, help="an archive of the sources of Linux")
    parser.add_argument("--only", nargs="+", default=[], metavar="DIR", help="some of its directories, among them mm")
    parser.add_argument("--files", type=int, default=50_000, help="sources in drivers/ are left out until so many files remain")
    parser.add_argument("--jobs", type=int, default=16, help="the processes of tar on each machine; git and rsync get twice as many")
    parser.add_argument("--transactions", type=int, default=500, help="for each database, and before each kill")
    parser.add_argument("--dir", "--directory", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts.split(",")) - set(parts):
        parser.error(f"there is no part {unknown.pop()}")
    enter_own_network([CLUSTER])
    with contextlib.ExitStack() as ending:
        work = pathlib.Path(ending.enter_context(tempfile.TemporaryDirectory(prefix="mount-two-machines-", dir=arguments.dir))).resolve()
        work.chmod(0o755)  # PostgreSQL does not run as root
        cluster = ending.enter_context(ThreeNodes(arguments.dfsctl, work / "cluster", host=CLUSTER, more="insecure = true\n"))
        cluster.connect()
        a, b = (Machine(cluster, number, ending) for number in [1, 2])
        for name in arguments.parts.split(","):
            print(name, flush=True)
            parts[name](a, b, work, arguments)
        for machine in [a, b]:
            print(f"a mount has used {machine.mount.usage()}")
            print(log := (cluster.work / f"{machine.name}.log").read_text(), end="")
            assert " ERROR " not in log
        print(f"the nodes have used {sum(node.cpu_seconds() for node in cluster.nodes):.1f} s of CPU; all parts have passed")


if __name__ == "__main__":
    main()
