#!/usr/bin/env python3
"""Follows the change feed of a path, and continues where the last run has stopped.

If it is killed between handling an event and storing its cursor, the next run gets this event again, with the same id.
It ends with the exit code of dfsctl. After the code 6 (unavailable), just run it again.
"""
import argparse
import json
import os
import signal
import subprocess
import sys


def handle(event):
    """Replace this with your own work. Its effect must be durable when it returns."""
    paths = [path_of(event, key) for key in ("path_before", "path_after") if key in event]
    print(event["id"], event["action"], json.dumps(paths), flush=True)


def path_of(event, key):
    """Returns a path as the module os expects it. If it is not valid UTF-8, only its field in hex is exact."""
    exact = event.get(key + "_hex")
    return os.fsdecode(bytes.fromhex(exact) if exact else event[key].encode())


def load(file):
    try:
        with open(file, encoding="ascii") as stored:
            return stored.read().strip()
    except FileNotFoundError:
        return None


def store(file, cursor):
    """Replaces the file atomically, so that a crash leaves the old cursor or the new one."""
    with open(file + ".new", "w", encoding="ascii") as new:
        new.write(cursor + "\n")
        new.flush()
        os.fsync(new.fileno())
    os.replace(file + ".new", file)
    directory = os.open(os.path.dirname(file) or ".", os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("path", help="the path to follow, without @WHEN")
    parser.add_argument("cursor_file", help="the local file for the cursor")
    parser.add_argument(
        "--first", default="head", help="where the first run begins: an LSN, or a time as in --first=-5m; default: now"
    )
    parser.add_argument("--once", action="store_true", help="stop at the end of the log")
    parser.add_argument("--dfsctl", default="dfsctl", help="the program to run")
    args = parser.parse_args()

    cursor = load(args.cursor_file)
    command = [args.dfsctl, "feed", "tail", args.path, "-q", "-o", "jsonl", "--checkpoints"]
    command.append(f"--from={args.first}" if cursor is None else f"--resume={cursor}")
    if not args.once:
        command.append("--follow")
    # By default, SIGTERM ends Python without an exception, and dfsctl would keep running.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    with subprocess.Popen(command, stdout=subprocess.PIPE) as feed:
        try:
            for line in feed.stdout:
                if not line.endswith(b"\n"):
                    break  # dfsctl was killed within this line
                item = json.loads(line)
                if item["kind"] == "Event":
                    handle(item)
                if item["kind"] in ("Event", "Checkpoint"):
                    store(args.cursor_file, item["cursor"])
        except BaseException:
            feed.kill()
            raise
    return feed.returncode


if __name__ == "__main__":
    sys.exit(main())
