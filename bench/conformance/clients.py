#!/usr/bin/env python3
"""Runs real clients of S3 with their default settings against a gateway that this script starts on loopback.

Each client creates a bucket, copies a tree into it and back, and the copies are compared with the tree and with what
`dfsctl get` finds. A client that is not on the PATH is installed from PyPI or conda-forge, or else skipped.
"""
import argparse
import filecmp
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request

from gateway import Gateway, environment, pip_install, python_in

# The program or module of each client, and its package on PyPI if it has one.
CLIENTS = {"aws": "awscli", "boto3": "boto3", "s3cmd": "s3cmd", "rclone": None, "s5cmd": None, "restic": None, "pyarrow": "pyarrow"}
MODULES = ("boto3", "pyarrow")

BOTO3 = """
import filecmp, os, sys, boto3
bucket, big = sys.argv[1:]
s3 = boto3.client("s3", endpoint_url=os.environ["ENDPOINT"])
s3.create_bucket(Bucket=bucket)
keys = sorted(["a", "a/b", "a//b", "a-b", "../up", "dir/", "x" * 300, "grüße + &.txt"], key=str.encode)
for key in keys:
    s3.put_object(Bucket=bucket, Key=key, Body=b"" if key == "dir/" else key.encode(), Metadata={"n": "1"})
pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 3})
assert [it["Key"] for page in pages for it in page["Contents"]] == keys
assert s3.get_object(Bucket=bucket, Key="a//b")["Body"].read() == b"a//b"
s3.upload_file(big, bucket, "big")
s3.copy({"Bucket": bucket, "Key": "big"}, bucket, "copy")
s3.download_file(bucket, "copy", "copy")
assert filecmp.cmp(big, "copy", shallow=False)
s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
old = s3.put_object(Bucket=bucket, Key="v", Body=b"old")["VersionId"]
s3.put_object(Bucket=bucket, Key="v", Body=b"new")
s3.delete_object(Bucket=bucket, Key="v")
s3.copy_object(Bucket=bucket, Key="v", CopySource={"Bucket": bucket, "Key": "v", "VersionId": old})
assert s3.get_object(Bucket=bucket, Key="v")["Body"].read() == b"old"
boto3.resource("s3", endpoint_url=os.environ["ENDPOINT"]).Bucket(bucket).object_versions.delete()
s3.delete_bucket(Bucket=bucket)
"""

PYARROW = """
import os, sys, pyarrow, pyarrow.dataset, pyarrow.fs
bucket = sys.argv[1]
s3 = pyarrow.fs.S3FileSystem(endpoint_override=os.environ["ENDPOINT"], region="us-east-1", allow_bucket_creation=True,
    access_key=os.environ["AWS_ACCESS_KEY_ID"], secret_key=os.environ["AWS_SECRET_ACCESS_KEY"])
s3.create_dir(bucket)
table = pyarrow.table({"n": range(100000), "part": [n % 4 for n in range(100000)]})
pyarrow.dataset.write_dataset(table, f"{bucket}/t", filesystem=s3, format="parquet", partitioning=["part"])
read = pyarrow.dataset.dataset(f"{bucket}/t", filesystem=s3, partitioning=["part"]).to_table()
assert read.sort_by("n")["n"].equals(table["n"])
s3.delete_dir(f"{bucket}/t")
assert s3.get_file_info(pyarrow.fs.FileSelector(bucket)) == []
"""


def install(name, tools):
    """Returns the command of a client, or why there is none."""
    if name not in MODULES and shutil.which(name):
        return shutil.which(name), None
    if CLIENTS[name]:
        python = python_in(tools / name)
        return python if name in MODULES else python.parent / name, pip_install(python, CLIENTS[name])
    program = tools / name / "bin" / name
    if not program.exists() and shutil.which("micromamba"):
        subprocess.run(["micromamba", "create", "-qy", "-p", tools / name, "-c", "conda-forge", name], capture_output=True)
    return program, None if program.exists() else "it is not on the PATH, and micromamba has not installed it"


def make_tree(top, files, large_mib):
    chance = random.Random(1)
    for number in range(files):
        path = top / f"d{number % 7}" / ("with space" if number % 3 else "a-b") / f"grüße {number}+.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(chance.randbytes(chance.choice([0, 100, 4096, 20_000, 300_000])))
    with (top / "big").open("wb") as big:
        for _ in range(large_mib):
            big.write(chance.randbytes(1 << 20))


def assert_same(one, other):
    names = [sorted(str(path.relative_to(top)) for path in top.rglob("*") if path.is_file()) for top in (one, other)]
    assert names[0] == names[1], f"other files in {other}: {set(names[0]) ^ set(names[1])}"
    assert filecmp.cmpfiles(one, other, names[0], shallow=False)[0] == names[0], f"other bytes in {other}"


class Run:
    """The run of one client, in a directory of its own."""

    def __init__(self, gateway, name, program, tree):
        self.gateway, self.program, self.tree, self.bucket = gateway, program, tree, f"test-{name}"
        self.work = gateway.work / name
        self.back, self.url = self.work / "back", f"s3://{self.bucket}"
        self.back.mkdir(parents=True)
        self.environment = environment(self.work) | {
            "ENDPOINT": gateway.endpoint,
            "AWS_ACCESS_KEY_ID": gateway.key,
            "AWS_SECRET_ACCESS_KEY": gateway.secret,
            "RESTIC_PASSWORD": "password",
        }

    def call(self, *words):
        command = [self.program, *map(str, words)]
        done = subprocess.run(command, env=self.environment, cwd=self.work, capture_output=True, text=True)
        assert done.returncode == 0, f"exit code {done.returncode}\n{done.stdout[-1000:]}{done.stderr[-2000:]}"
        return done.stdout

    def compare(self):
        assert_same(self.tree, self.back)
        self.gateway.dfsctl("get", f"/{self.bucket}", self.work / "files")
        assert_same(self.tree, self.work / "files")

    def check_link(self, link):
        assert link.startswith(self.gateway.endpoint), link
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(link.strip()) as answer:
            with (self.tree / "big").open("rb") as big:
                assert answer.read(1 << 20) == big.read(1 << 20)

    def aws(self):
        # The first version of the program signs links with the old signatures unless it is told otherwise.
        self.call("configure", "set", "default.s3.signature_version", "s3v4")
        s3 = ["--endpoint-url", self.gateway.endpoint, "s3"]
        self.call(*s3, "mb", self.url)
        # The program hides a request that hangs by sending it again.
        self.environment["AWS_MAX_ATTEMPTS"] = "1"
        self.call(*s3, "sync", self.tree, self.url)
        assert not self.call(*s3, "sync", self.tree, self.url), "the second sync has copied files"
        self.call(*s3, "sync", self.url, self.back)
        self.compare()
        self.check_link(self.call(*s3, "presign", f"{self.url}/big"))
        self.call(*s3, "rb", "--force", self.url)

    def boto3(self):
        self.call("-c", BOTO3, self.bucket, self.tree / "big")

    def s3cmd(self):
        gateway = self.gateway
        (self.work / ".s3cfg").write_text(
            f"[default]\naccess_key = {gateway.key}\nsecret_key = {gateway.secret}\n"
            f"host_base = {gateway.host}\nhost_bucket = {gateway.host}\nuse_https = False\n"
        )
        self.call("mb", self.url)
        self.call("sync", f"{self.tree}/", f"{self.url}/")
        self.call("sync", f"{self.url}/", f"{self.back}/")
        self.compare()
        self.call("cp", f"{self.url}/big", f"{self.url}/copy")
        assert "File size" in self.call("info", f"{self.url}/copy")
        self.call("rb", "--recursive", "--force", self.url)

    def rclone(self):
        gateway, remote = self.gateway, f"dfs:{self.bucket}"
        own = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": gateway.endpoint, "ENV_AUTH": "false"}
        own |= {"ACCESS_KEY_ID": gateway.key, "SECRET_ACCESS_KEY": gateway.secret}
        self.environment |= {f"RCLONE_CONFIG_DFS_{name}": value for name, value in own.items()}
        self.call("mkdir", remote)
        self.call("sync", self.tree, remote)
        self.call("check", self.tree, remote)
        self.call("sync", remote, self.back)
        self.compare()
        self.check_link(self.call("link", "--expire", "1h", f"{remote}/big"))
        self.call("purge", remote)

    def s5cmd(self):
        at = ["--endpoint-url", self.gateway.endpoint]
        self.call(*at, "mb", self.url)
        self.call(*at, "sync", f"{self.tree}/", f"{self.url}/")
        self.call(*at, "sync", f"{self.url}/*", f"{self.back}/")
        self.compare()
        self.call(*at, "rm", f"{self.url}/*")
        self.call(*at, "rb", self.url)

    def restic(self):
        at = ["--repo", f"s3:{self.gateway.endpoint}/{self.bucket}"]
        self.call(*at, "init")
        self.call(*at, "backup", self.tree)
        self.call(*at, "check", "--read-data")
        self.call(*at, "restore", "latest", "--target", self.back)
        assert_same(self.tree, self.back / self.tree.relative_to("/"))
        self.call(*at, "prune")

    def pyarrow(self):
        self.call("-c", PYARROW, self.bucket)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dfsctl", default="target/release/dfsctl")
    parser.add_argument("--only", nargs="+", choices=CLIENTS, default=list(CLIENTS), help="the clients to run")
    parser.add_argument("--files", type=int, default=300, help="the small files in the tree")
    parser.add_argument("--large-mib", type=int, default=1024, help="the size of the file that is uploaded in parts")
    parser.add_argument("--tools", default="target/s3-clients", help="where clients are installed and kept")
    args = parser.parse_args()
    failed = ran = 0
    with tempfile.TemporaryDirectory() as work, Gateway(args.dfsctl, work) as gateway:
        gateway.start()
        tree = pathlib.Path(work).resolve() / "tree"
        make_tree(tree, max(args.files, 1), max(args.large_mib, 1))
        for name in args.only:
            program, lack = install(name, pathlib.Path(os.path.abspath(args.tools)))
            if lack:
                print(f"{name:8} skipped: {lack}", flush=True)
                continue
            run, began, ran = Run(gateway, name, program, tree), time.monotonic(), ran + 1
            try:
                getattr(run, name)()
                print(f"{name:8} passed in {time.monotonic() - began:.0f} s", flush=True)
            except (AssertionError, OSError) as error:
                failed += 1
                print(f"{name:8} FAILED: {error}", flush=True)
            shutil.rmtree(run.work)
    sys.exit(1 if failed or not ran else 0)


if __name__ == "__main__":
    main()
