#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Tries each line of the table of images in Docs/Setup.md, in two clean roots of Debian 12.

    images.py FOLDER   FOLDER keeps the roots

The first root has the toolchain of this machine and the packages of the build image. The second root has only the
packages of the run image, and starts the program that the first has built.
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "Tests" / "Tooling" / "Documentation"))
from manifests import PLACEHOLDER, make_clone, manifests

TOOLCHAIN = pathlib.Path(shutil.which("swift") or "swift").resolve().parents[1]
# What the toolchain itself needs.
TOOLS = ["binutils", "ca-certificates", "git", "libc6-dev", "libcurl4", "libedit2", "libncurses6", "libsqlite3-0", "libstdc++-12-dev", "libxml2"]
# The URL of each line. The program creates its service and does not start it, so it connects to nothing.
URLS = {
    "Redis, or a directory": 'url: "redis://127.0.0.1"',
    "PostgreSQL alone": 'postgres: "postgres://127.0.0.1/shop"',
    "PostgreSQL and Redis": 'url: "postgres://127.0.0.1/shop", cachesURL: "redis://127.0.0.1"',
    "ZooKeeper and Redis": 'url: "zookeeper://127.0.0.1/shop", cachesURL: "redis://127.0.0.1"',
}


def run(root: pathlib.Path, *command: str, has_toolchain: bool = False) -> None:
    environment = os.environ | {"SHARED": str(TOOLCHAIN) if has_toolchain else ""}
    command = (str(ROOT / "Tests/Tooling/Platforms/in-root"), str(root), "bookworm", *command)
    result = subprocess.run(command, env=environment, capture_output=True, encoding="utf-8", check=False)
    if result.returncode:
        sys.exit(f"{result.stdout[-3000:]}{result.stderr[-3000:]}images: `{' '.join(command[3:])}` failed")


def clean_root(base: pathlib.Path, name: str, packages: list[str]) -> pathlib.Path:
    root = base.with_name(name)
    shutil.rmtree(root, ignore_errors=True)
    subprocess.run(["cp", "-a", base, root], check=True)
    run(root, "apt-get", "install", "-qq", "--no-install-recommends", *packages)
    return root


def write_package(root: pathlib.Path, product: str, traits: list[str], arguments: str) -> None:
    [(_, manifest)] = manifests()
    make_clone(root / "srv")
    manifest = manifest.replace(PLACEHOLDER, "file:///srv/holdfast").replace('"HoldfastKit"', f'"{product}"')
    manifest = manifest.replace('branch: "main"', f'branch: "main", traits: {traits}'.replace("'", '"'))
    sources = root / "srv/App/Sources/App"
    sources.mkdir(parents=True)
    (root / "srv/App/Package.swift").write_text(manifest, encoding="utf-8")
    (sources / "main.swift").write_text(f"import {product}\n\n_ = try HoldfastService({arguments})\n", encoding="utf-8")


def try_line(base: pathlib.Path, cells: list[str]) -> None:
    [product, *traits], for_build, for_run = (" ".join(re.findall(r"`([^`]+)`", cell)).split() for cell in cells[1:4])
    builder = clean_root(base, "build-image", TOOLS + for_build)
    write_package(builder, product, traits, URLS[cells[0]])
    start = time.monotonic()
    run(builder, str(TOOLCHAIN / "bin/swift"), "build", "--package-path", "/srv/App", "--static-swift-stdlib", has_toolchain=True)
    minutes = (time.monotonic() - start) / 60
    runner = clean_root(base, "run-image", for_run)
    shutil.copy(builder / "srv/App/.build/debug/App", runner / "srv")
    run(runner, "/srv/App")
    print(f"{cells[0]}: built in {minutes:.1f} minutes, and started in the run image", flush=True)


def main(folder: pathlib.Path) -> None:
    page = (ROOT / "Docs/Setup.md").read_text(encoding="utf-8")
    table = page.split("| run image |")[1].split("\n\n")[0].splitlines()[2:]
    base = folder / "bookworm"
    run(base, "apt-get", "update", "-qq")
    for line in table:
        try_line(base, [cell.strip() for cell in line.strip("|").split("|")])


if __name__ == "__main__":
    main(ROOT / sys.argv[1])
