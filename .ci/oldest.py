#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""`make oldest`: copies the package, and pins each dependency to the lowest version that its range allows and git offers.

    oldest.py FOLDER COMMAND…   COMMAND is `swift package` with the path of the copy and its traits
"""

import json
import pathlib
import re
import shutil
import subprocess
import sys
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[1]
RELEASE = re.compile(r"^(\w+)\trefs/tags/v?(\d+\.\d+\.\d+)(?:\^\{\})?$", re.MULTILINE)


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def numbers(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]


def copy_package(folder: pathlib.Path) -> None:
    """Renews the copy, so that its pins stay out of the checkout. Files keep their times, and SwiftPM its build."""
    for name in ("Sources", "Tests", "Examples", "Docs"):
        shutil.rmtree(folder / name, ignore_errors=True)
        shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=shutil.ignore_patterns(".build*"))
    shutil.copy2(ROOT / "Package.swift", folder)


def lowest_pin(dependency: dict[str, Any]) -> dict[str, Any] | None:
    """The entry of Package.resolved for a dependency of the manifest; None if git offers no version in its range."""
    url, bounds = dependency["location"]["remote"][0]["urlString"], dependency["requirement"]["range"][0]
    tags = subprocess.run(["git", "ls-remote", "--tags", url], capture_output=True, encoding="utf-8", check=False).stdout
    # The commit of an annotated tag follows the tag itself, and replaces it here.
    commits = {version: commit for commit, version in RELEASE.findall(tags)}
    allowed = [version for version in commits if numbers(bounds["lowerBound"]) <= numbers(version) < numbers(bounds["upperBound"])]
    if not allowed:
        return None
    version = min(allowed, key=numbers)
    state = {"revision": commits[version], "version": version}
    return {"identity": dependency["identity"], "kind": "remoteSourceControl", "location": url, "state": state}


def resolved_versions(package: dict[str, Any]) -> dict[str, str]:
    versions = {package["identity"]: package["version"]}
    for dependency in package["dependencies"]:
        versions |= resolved_versions(dependency)
    return versions


def main(folder: pathlib.Path, swift_package: list[str]) -> None:
    copy_package(folder)
    dependencies = [entry["sourceControl"][0] for entry in json.loads(output(*swift_package, "dump-package"))["dependencies"]]
    pins = [pin for dependency in dependencies if (pin := lowest_pin(dependency))]
    (folder / "Package.resolved").write_text(json.dumps({"pins": pins, "version": 2}), encoding="utf-8")
    versions = resolved_versions(json.loads(output(*swift_package, "show-dependencies", "--format", "json")))
    print(f"{'package':32}{'lower bound':14}tested")
    for dependency in dependencies:
        name = dependency["identity"]
        print(f"{name:32}{dependency['requirement']['range'][0]['lowerBound']:14}{versions.get(name, 'no')}")


if __name__ == "__main__":
    main(ROOT / sys.argv[1], sys.argv[2:])
