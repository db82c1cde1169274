#!/usr/bin/env python3
"""Two gateways for S3 in front of three nodes with security.

A write through one is seen at once through the other. Puts and deletions race below one prefix without a wrong 404. A deleted
key stops within a second on both. A gateway that is killed during an upload leaves nothing visible, and its bytes are freed.
"""
import argparse
import concurrent.futures
import os
import tempfile
import time

from cluster import DFSCTL, PATIENCE, until
from s3_gateways import Gateway
from three_nodes import ThreeNodes

MIB = 1 << 20
# A gateway stores the bytes of an upload in extents of this size.
EXTENT_BYTES = 8 * MIB


def writes_are_seen(gateways, key, rounds):
    clients = [gateway.client(key) for gateway in gateways]
    for number in range(rounds):
        writer, reader = clients[number % 2], clients[1 - number % 2]
        for body in [f"first {number}".encode(), f"second {number}".encode()]:
            writer.ok("PUT", "/two/seen/k", body)
            assert reader.ok("GET", "/two/seen/k") == body, "an old version was read"
        assert reader.all("/two?list-type=2&prefix=seen", "Key") == ["seen/k"]
        writer.ok("DELETE", "/two/seen/k")
        assert reader.ask("HEAD", "/two/seen/k").status == 404, "a deleted object was found"
    print(f"{3 * rounds} changes were seen at once through the other gateway")


def puts_and_deletions_race(gateways, key, rounds, workers):
    """Each deletion may remove the directories in which the others put their keys."""

    def work(worker):
        writer, reader = gateways[worker % 2].client(key), gateways[1 - worker % 2].client(key)
        target = f"/two/race/a/b/{worker}"
        for number in range(rounds):
            writer.ok("PUT", target, str(number).encode())
            assert reader.ok("GET", target) == str(number).encode()
            assert target.removeprefix("/two/") in reader.all("/two?list-type=2&prefix=race", "Key")
            writer.ok("DELETE", target)

    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        list(pool.map(work, range(workers)))
    left = gateways[0].client(key).all("/two?list-type=2&prefix=race", "Key")
    assert not left, f"left over: {left}"
    print(f"{workers * rounds} puts have raced with as many deletions: no wrong answer, and no directory is left")


def a_deleted_key_stops(cluster, gateways):
    key = cluster.json("key", "create", "alice")

    def last_success(client):
        """When the last request was sent that succeeded."""
        last, begun = 0, time.monotonic()
        while (sent := time.monotonic()) - begun < PATIENCE:
            if client.ask("HEAD", "/two").status == 403:
                return last
            last = sent
            time.sleep(0.01)
        raise AssertionError("the key has not stopped")

    clients = [gateway.client(key) for gateway in gateways]
    for client in clients:
        client.ok("HEAD", "/two")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        watches = [pool.submit(last_success, client) for client in clients]
        cluster.run("key", "delete", key["access_key"], "-y")
        deleted = time.monotonic()
        worst = max(0, *(watch.result() - deleted for watch in watches))
    assert worst < 1, f"the key worked {worst:.2f} s after its deletion"
    assert all(client.ask("GET", "/two").status == 403 for client in clients)
    print(f"a deleted key has worked for {worst:.2f} s after the command returned")


def extents(cluster):
    status = cluster.json("status")
    return sum(unit["status"]["extents"] for unit in status["units"] if unit["status"])


def a_killed_upload_leaves_nothing(cluster, gateways, key, upload_mib):
    killed, other = gateways[0].client(key), gateways[1].client(key)
    before, size = extents(cluster), upload_mib * MIB
    headers = killed.headers("PUT", "/two/cut/k") | {"content-length": str(2 * size)}
    killed.connection.request("PUT", "/two/cut/k", os.urandom(size), headers)
    stored = until("a part of the upload is stored", lambda: extents(cluster) - before)
    gateways[0].child.kill()
    begun = time.monotonic()

    def is_freed():
        time.sleep(2)  # each look starts a process
        assert other.ask("HEAD", "/two/cut/k").status == 404
        assert not other.all("/two?list-type=2", "Key") and not other.all("/two?uploads=", "Key")
        return extents(cluster) <= before

    # The session of the gateway must expire first. Nobody runs `dfsctl gc`.
    until("the bytes of the upload are freed", is_freed, 5 * PATIENCE)
    assert not cluster.json("ls", "/two")["items"], "the bucket has entries"
    print(f"a killed upload was never visible; {stored} or more copies of extents were freed after {time.monotonic() - begun:.0f} s")


def check(cluster, options):
    cluster.connect()
    cluster.secure()
    for step in ["user add alice", "user add s3 --role gateway", "chmod 1777 /"]:
        cluster.run(*step.split())
    of_gateway, key = cluster.with_new_key("s3"), cluster.json("key", "create", "alice")
    gateways = [Gateway(of_gateway), Gateway(of_gateway)]
    gateways[0].client(key).ok("PUT", "/two")
    writes_are_seen(gateways, key, options.rounds)
    puts_and_deletions_race(gateways, key, options.rounds, options.workers)
    a_deleted_key_stops(cluster, gateways)
    if options.upload_mib:
        a_killed_upload_leaves_nothing(cluster, gateways, key, options.upload_mib)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dfsctl", default=DFSCTL)
    parser.add_argument("--rounds", type=int, default=1000)
    parser.add_argument("--workers", type=int, default=4, help="the clients in the race")
    parser.add_argument("--upload-mib", type=int, default=64, help="sent before the kill; 0 leaves this part out")
    parser.add_argument("--dir", default=".", help="where the cluster keeps its data")
    options = parser.parse_args()
    if 0 < options.upload_mib * MIB <= EXTENT_BYTES:
        parser.error("--upload-mib must be above 8, or no byte is stored")
    with tempfile.TemporaryDirectory(prefix="two-gateways-", dir=options.dir) as work:
        with ThreeNodes(options.dfsctl, f"{work}/dfs") as cluster:
            check(cluster, options)


if __name__ == "__main__":
    main()
