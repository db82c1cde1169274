"""Gateways for S3 in their own processes, a small client, and the load of `s3-load`, for the scripts about S3."""
import collections
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import re
import subprocess
import time

from cluster import PATIENCE
from three_nodes import USER_LOAD

S3_LOAD = USER_LOAD.with_name("s3-load")
Answer = collections.namedtuple("Answer", "status body")


def cpu_seconds(child):
    # The number of the clock that clock_getcpuclockid(3) returns on Linux.
    return time.clock_gettime(~child.pid << 3 | 2)


class Client:
    """One connection to a server for S3. Paths and queries must need no encoding, and queries must be sorted."""

    def __init__(self, host, key, secret):
        self.host, self.key, self.secret = host, key, secret
        self.connection = http.client.HTTPConnection(host, timeout=PATIENCE)

    def headers(self, method, target):
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        headers = {"host": self.host, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": now}
        path, _, query = target.partition("?")
        lines, names = "".join(f"{name}:{value}\n" for name, value in headers.items()), ";".join(headers)
        digest = hashlib.sha256(f"{method}\n{path}\n{query}\n{lines}\n{names}\nUNSIGNED-PAYLOAD".encode()).hexdigest()
        scope, signature = f"{now[:8]}/us-east-1/s3/aws4_request", f"AWS4{self.secret}".encode()
        for step in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, step.encode(), "sha256")
        signed = f"AWS4-HMAC-SHA256 Credential={self.key}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return headers | {"authorization": signed}

    def ask(self, method, target, body=b""):
        self.connection.request(method, target, body, self.headers(method, target))
        answer = self.connection.getresponse()
        return Answer(answer.status, answer.read())

    def ok(self, method, target, body=b""):
        answer = self.ask(method, target, body)
        assert answer.status // 100 == 2, f"{method} {target}: {answer}"
        return answer.body

    def all(self, target, name):
        """The texts of the elements with this name in an answer."""
        return re.findall(f"<{name}>([^<]*)</{name}>", self.ok("GET", target).decode())

    def load(self, bucket, workload, **flags):
        """Runs bench/load/examples/s3-load.rs, and returns its figures."""
        command = [S3_LOAD, self.host, bucket, workload]
        command += [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
        key = {"AWS_ACCESS_KEY_ID": self.key, "AWS_SECRET_ACCESS_KEY": self.secret, "PATH": os.environ["PATH"]}
        done = subprocess.run(command, env=key, capture_output=True, text=True)
        assert done.returncode == 0, f"s3-load {workload} {flags}: {done.stderr}"
        return json.loads(done.stdout)


class Gateway:
    """One `dfsctl gateway s3` with the credentials of `cluster`, which is a `ThreeNodes`. It ends with that cluster."""

    def __init__(self, cluster):
        command = [cluster.dfsctl, "gateway", "s3", "--listen", "127.0.0.1:0", "-o", "jsonl"]
        with (cluster.work / f"gateway-{len(cluster.loads)}.log").open("a") as log:
            self.child = subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE, stderr=log)
        cluster.loads.append(self)
        self.printed = json.loads(self.child.stdout.readline() or "{}")
        assert self.printed, "the gateway has not started"

    def client(self, key=None):
        """`key` is the JSON of `dfsctl key create`. A cluster without users needs none."""
        key = key or self.printed
        return Client(self.printed["endpoint"].removeprefix("http://"), key["access_key"], key["secret_key"])

    def memory_mib(self):
        """Its own pages in memory, without those of the program."""
        status = pathlib.Path(f"/proc/{self.child.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) / 1024
