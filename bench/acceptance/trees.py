"""Makes and compares large trees, for undo.py and branches.py."""
import hashlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

FILES_PER_DIRECTORY = 1000
# One of this many files is too large for its record, and is stored in an extent.
LARGE_EVERY = 20
LARGE_BYTES = 20_000
COPY = ["cp", "-r", "-j", "256", "--timeout", "10m"]  # the machine may be busy
COPIES_AT_ONCE = 4
# The fields of an entry that say when it was read or written, and not what it is.
NOT_COMPARED = ("lsn", "request_id", "version_lsn", "version_time_us")


def store_sample(cluster, name):
    """Stores one directory, whose files differ from those of other samples."""
    local = cluster.work / name
    local.mkdir()
    for number in range(FILES_PER_DIRECTORY):
        size = LARGE_BYTES if number % LARGE_EVERY == 0 else 0
        (local / str(number)).write_bytes(f"{name} {number}".encode().ljust(size, b"."))
    cluster.run("put", "-q", local, f"/{name}")


def make_tree(cluster, sample, top, files):
    """Copies the sample by reference, which is the fastest way to make many files."""
    cluster.run("mkdir", top)
    with ThreadPoolExecutor(COPIES_AT_ONCE) as pool:
        numbers = range(files // FILES_PER_DIRECTORY)
        list(pool.map(lambda number: cluster.run(*COPY, "-q", f"/{sample}", f"{top}/{number}"), numbers))


def checksum(cluster, top, *conditions):
    """Returns the number of entries, and a sum over all their fields."""
    command = [cluster.dfsctl, "find", top, *conditions, "-o", "jsonl"]
    count = total = 0
    with subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE) as listing:
        for line in listing.stdout:
            entry = {key: value for key, value in json.loads(line).items() if key not in NOT_COMPARED}
            count += 1
            total += int.from_bytes(hashlib.sha256(json.dumps(entry, sort_keys=True).encode()).digest(), "big")
    assert listing.returncode == 0, f"{top} could not be listed"
    return count, total


def stored_bytes(cluster):
    return sum(value for _, value in cluster.figures("dfs_unit_stored_bytes_total"))


def timed(cluster, *words):
    begun = time.monotonic()
    return cluster.json(*words), time.monotonic() - begun
