#!/usr/bin/env python3
"""Makes, lists, verifies, restores and prunes backups in a stand-in for GCS, and in Azurite, the emulator of Azure.

Both run on loopback, and get explicit credentials, so that no cloud is asked. Azurite comes from `npm install azurite`.
  bench/acceptance/object-stores.py DFSCTL [--azurite node_modules/.bin/azurite-blob]
"""
import argparse
import base64
import email.utils
import hmac
import http.client
import http.server
import json
import os
import socket
import subprocess
import tempfile
import threading
import urllib.parse

from cluster import Cluster, digest, until
from free_ports import free_ports


class Gcs(http.server.BaseHTTPRequestHandler):
    """The XML API of GCS for one bucket, as far as an archive uses it. A page of a listing has two names."""

    objects = {}
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def answer(self, status, body=b"", more=()):
        self.send_response(status)
        for header in [("Content-Length", len(body)), ("ETag", '"1"'), ("Last-Modified", self.date_time_string(0)), *more]:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    def listing(self, query):
        prefix, items = query.get("prefix", ""), {}
        for name, content in list(self.objects.items()):
            first, slash, _ = name.removeprefix(prefix).partition("/")
            if name.startswith(prefix) and slash and "delimiter" in query:
                items[f"{prefix}{first}/"] = f"<CommonPrefixes><Prefix>{prefix}{first}/</Prefix></CommonPrefixes>"
            elif name.startswith(prefix):
                time = "<LastModified>1970-01-01T00:00:00Z</LastModified>"
                items[name] = f"<Contents><Key>{name}</Key><Size>{len(content)}</Size>{time}</Contents>"
        names = sorted(name for name in items if name > query.get("continuation-token", ""))
        token = f"<NextContinuationToken>{names[1]}</NextContinuationToken>" if len(names) > 2 else ""
        self.answer(200, f"<ListBucketResult>{''.join(items[name] for name in names[:2])}{token}</ListBucketResult>".encode())

    def serve(self):
        body, url = self.rfile.read(int(self.headers.get("Content-Length", 0))), urllib.parse.urlsplit(self.path)
        name = urllib.parse.unquote(url.path)[1:].partition("/")[2]
        content = self.objects.get(name)
        if not name:
            self.listing(dict(urllib.parse.parse_qsl(url.query)))
        elif self.command == "PUT":
            assert self.headers["x-goog-if-generation-match"] == "0", "files are only created"
            self.answer(200 if self.objects.setdefault(name, body) is body else 412)
        elif content is None:
            self.answer(404)
        elif self.command == "DELETE":
            self.objects.pop(name, None)
            self.answer(204)
        elif "Range" in self.headers:
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            last = min(last, len(content) - 1)
            self.answer(206, content[first:last + 1], [("Content-Range", f"bytes {first}-{last}/{len(content)}")])
        else:
            self.answer(200, content)

    do_GET = do_HEAD = do_PUT = do_DELETE = serve


def round_trip(cluster, target, stored):
    """Uses every command on the archive, and compares the restored files."""
    top = f"/restored-{target[:2]}"
    cluster.run("backup", "create", target)
    cluster.run("backup", "create", target, "--full")
    for words in (["list"], ["verify"], ["prune", "--keep", 1, "-y"], ["verify"], ["restore", "--path", "/d", "--to", top]):
        print(cluster.run("backup", words[0], target, *words[1:]), end="")
    for path, expected in stored.items():
        assert digest(cluster.run_bytes("cat", top + path.removeprefix("/d"))) == expected, path


def gcs(cluster, stored):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Gcs)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    account = cluster.work / "account.json"
    account.write_text(json.dumps({"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True}))
    cluster.environment |= {"GOOGLE_SERVICE_ACCOUNT": str(account), "GOOGLE_BASE_URL": f"http://127.0.0.1:{server.server_port}"}
    round_trip(cluster, "gs://bucket/a", stored)
    # Consoles and mounts store folders as empty objects.
    Gcs.objects |= {"a/log/00000002/": b"", "folder/": b""}
    cluster.run("backup", "list", "gs://bucket/a")
    cluster.run("backup", "create", "gs://bucket/folder")


def create_container(port, key):
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
    signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items()) + "/dfs/dfs/box\nrestype:container"
    headers["Authorization"] = "SharedKey dfs:" + base64.b64encode(hmac.digest(key, signed.encode(), "sha256")).decode()
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("PUT", "/dfs/box?restype=container", headers=headers)
    assert connection.getresponse().status == 201


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def azure(cluster, stored, azurite):
    (port,), key = free_ports(1), os.urandom(32)
    text = base64.b64encode(key).decode()
    flags = f"--blobHost 127.0.0.1 --blobPort {port} --inMemoryPersistence --disableTelemetry --skipApiVersionCheck --silent"
    server = subprocess.Popen([azurite, *flags.split()], env={"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"dfs:{text}"})
    try:
        until("Azurite listens", lambda: listens(port))
        create_container(port, key)
        cluster.environment |= {
            "AZURE_STORAGE_ACCOUNT_NAME": "dfs", "AZURE_STORAGE_ACCOUNT_KEY": text,
            "AZURE_STORAGE_ENDPOINT": f"http://127.0.0.1:{port}/dfs", "AZURE_ALLOW_HTTP": "true",
        }
        round_trip(cluster, "az://box/a", stored)
    finally:
        server.terminate()
        server.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl")
    parser.add_argument("--azurite", help="the program azurite-blob; without it, only GCS is tried")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as work, Cluster(options.dfsctl, work, units=1, log_copies=(1, 1), file_copies=1) as cluster:
        cluster.connect()
        stored = cluster.store_files("/d", count=3, file_bytes=1 << 20, seed=1)
        if options.azurite:
            azure(cluster, stored, options.azurite)
        gcs(cluster, stored)
    print("ok")


if __name__ == "__main__":
    main()
