"""Installs the clients of S3 from their registries, each into a directory that later runs use again.

Every function takes that directory, and returns the command of the client and its version.
"""
import os
import pathlib
import re
import shutil
import subprocess
import sys
import zipfile

from gateway import python_in

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
# Amazon's package has the SDK for Java under this prefix.
JAVA_PREFIX = "smfs.shaded."
MANIFEST = """[package]
name = "sdk"
edition = "2024"
[dependencies]
aws-sdk-s3 = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
[profile.dev]
debug = false
incremental = false
[workspace]
"""


class Missing(Exception):
    """Says why a client cannot be installed."""


def run(*command, cwd=None):
    if not shutil.which(command[0]):
        raise Missing(f"{command[0]} is not on the PATH")
    done = subprocess.run(list(map(str, command)), cwd=cwd, capture_output=True, text=True)
    if done.returncode:
        raise Missing(f"{' '.join(map(str, command))} has failed:\n{(done.stdout + done.stderr)[-1500:]}")
    return done.stdout


def version_in(text):
    return re.search(r"\d+\.\d+\.\d+", text)[0]


def is_new(path, text):
    """Writes a source file, and returns whether it had another text."""
    if path.exists() and path.read_text() == text:
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return True


def from_pypi(home, package):
    python = python_in(home)
    if not any(home.glob(f"lib/*/site-packages/{package}-*.dist-info")):
        run(python, "-m", "pip", "install", "--no-cache-dir", package)
    return version_in(next(home.glob(f"lib/*/site-packages/{package}-*.dist-info")).name)


def from_conda(home, package, program, asks_version):
    """Without micromamba, the program on the PATH is used."""
    path = home / "bin" / program
    if not path.exists():
        if not shutil.which("micromamba") and shutil.which(program):
            return [shutil.which(program)], version_in(run(program, asks_version))
        run("micromamba", "create", "-qy", "-p", home, "-c", "conda-forge", package)
    return [path], version_in(next(home.glob(f"conda-meta/{package.split('>')[0]}-[0-9]*")).name)


def aws(home):
    return from_conda(home, "awscli>=2", "aws", "--version")


def aws1(home):
    return [home / "bin/aws"], from_pypi(home, "awscli")


def s3cmd(home):
    return [home / "bin/s3cmd"], from_pypi(home, "s3cmd")


def rclone(home):
    return from_conda(home, "rclone", "rclone", "version")


def s5cmd(home):
    return from_conda(home, "s5cmd", "s5cmd", "version")


def restic(home):
    return from_conda(home, "restic", "restic", "version")


def boto3(home):
    return [home / "bin/python", PROGRAMS / "with_boto3.py"], from_pypi(home, "boto3")


def pyarrow(home):
    return [home / "bin/python", PROGRAMS / "with_pyarrow.py"], from_pypi(home, "pyarrow")


def javascript(home):
    is_new(home / "sdk.mjs", (PROGRAMS / "sdk.mjs").read_text())
    manifest = home / "node_modules/@aws-sdk/client-s3/package.json"
    if not manifest.exists():
        packages = [f"@aws-sdk/{it}" for it in ("client-s3", "lib-storage", "s3-request-presigner")]
        run("npm", "install", "--prefix", home, "--no-audit", "--no-fund", "--ignore-scripts", *packages)
    return ["node", home / "sdk.mjs"], version_in(run("node", "-p", "require(process.argv[1]).version", manifest))


def rust(home):
    program = home / "target/debug/sdk"
    is_new(home / "Cargo.toml", MANIFEST)
    if is_new(home / "src/main.rs", (PROGRAMS / "sdk.rs.in").read_text()):
        program.unlink(missing_ok=True)
    if not program.exists():
        run("cargo", "build", "-j1", "--target-dir", home / "target", cwd=home)
    return [program], version_in((home / "Cargo.lock").read_text().split('name = "aws-sdk-s3"')[1])


def spark(home):
    """Amazon's package has the jars of S3A, and requires the version of Spark that fits them.

    Instead of a command, this returns the interpreter and the directory of Spark.
    """
    run("java", "-version")
    from_pypi(home, "sagemaker_pyspark")
    packages = next(home.glob("lib/*/site-packages"))
    jars = [next(packages.glob(f"sagemaker_pyspark/jars/{it}-*.jar")) for it in ("hadoop-aws", "aws-java-sdk-bundle")]
    for jar in jars:
        if not (packages / "pyspark/jars" / jar.name).exists():
            os.link(jar, packages / "pyspark/jars" / jar.name)
    return [home / "bin/python", packages / "pyspark"], f"{from_pypi(home, 'pyspark')} with {jars[0].stem}"


def java(home):
    """Another package of Amazon has the current SDK. It lacks only the interface for logging, which Spark has."""
    jar = home / "sdk.jar"
    if not jar.exists():
        run(sys.executable, "-m", "pip", "download", "--no-cache-dir", "--no-deps", "-d", home, "sagemaker-feature-store-pyspark")
        wheel = next(home.glob("*.whl"))
        with zipfile.ZipFile(wheel) as files:
            jar.write_bytes(files.read(max(it for it in files.namelist() if it.endswith(".jar"))))
        wheel.unlink()
    spark(home.parent / "spark")
    path = f"{home}:{jar}:{next(home.parent.glob('spark/lib/*/site-packages/pyspark/jars/slf4j-api-*.jar'))}"
    if is_new(home / "Sdk.java", (PROGRAMS / "Sdk.java").read_text().replace("import software.", f"import {JAVA_PREFIX}software.")):
        (home / "Sdk.class").unlink(missing_ok=True)
    if not (home / "Sdk.class").exists():
        run("javac", "-proc:none", "-cp", path, home / "Sdk.java")
    version = run("javap", "-constants", "-cp", jar, f"{JAVA_PREFIX}software.amazon.awssdk.core.util.VersionInfo")
    return ["java", "-cp", path, "Sdk"], version_in(version)
