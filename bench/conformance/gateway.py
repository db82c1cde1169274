"""A development system with a gateway for S3 on loopback, for the scripts beside this one."""
import json
import os
import pathlib
import shutil
import subprocess
import sys
import venv

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import clean_up_at_sigterm  # noqa: E402


def environment(home):
    """Clients get no proxy and no configuration of the user, and do not look for the metadata of a cloud's machine."""
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "LANG": "C.UTF-8",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_REGION": "us-east-1",
        "AWS_DEFAULT_REGION": "us-east-1",
    }


def python_in(directory):
    """Returns the interpreter of a virtual environment, which the first call makes."""
    python = pathlib.Path(directory).resolve() / "bin/python"
    if not python.exists():
        venv.create(python.parent.parent, with_pip=True)
    return python


def pip_install(python, *words):
    """Returns why the installation has failed, or None."""
    done = subprocess.run([python, "-m", "pip", "install", "-q", *words], capture_output=True, text=True)
    return (done.stderr.strip().splitlines() or ["pip has failed"])[-1] if done.returncode else None


class Gateway:
    """`dfsctl dev up` in a directory. At the end of a `with` block it stops."""

    def __init__(self, dfsctl, work):
        clean_up_at_sigterm()
        self.program = os.path.abspath(shutil.which(dfsctl) or dfsctl)
        self.work, self.children = pathlib.Path(work), []
        self.environment = environment(work) | {
            "DFSCTL_CONFIG": str(self.work / "config.toml"),
            "DFSCTL_DEV_DIR": str(self.work / "dev"),
        }
        self.use(self.json("dev", "up", "--port", 0)["s3"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for child in self.children:
            child.terminate()
            child.wait()
        subprocess.run([self.program, "dev", "down"], env=self.environment, capture_output=True)

    def use(self, printed):
        self.endpoint, self.key, self.secret = printed["endpoint"], printed["access_key"], printed["secret_key"]
        self.host = self.endpoint.split("//")[1]

    def dfsctl(self, *words):
        done = subprocess.run([self.program, *map(str, words)], env=self.environment, capture_output=True, text=True)
        if done.returncode:
            raise AssertionError(f"dfsctl {' '.join(map(str, words))}: {done.returncode}\n{done.stderr}")
        return done.stdout

    def json(self, *words):
        return json.loads(self.dfsctl(*words, "-o", "json"))

    def start(self, *words):
        """Starts a gateway in its own process, which `endpoint` then names."""
        command = [self.program, "gateway", "s3", "--listen", "127.0.0.1:0", "-o", "jsonl", *map(str, words)]
        self.children.append(subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE))
        self.use(json.loads(self.children[-1].stdout.readline()))
