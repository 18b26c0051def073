#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that the changelog and the docs name the version of Release.swift, and makes its tag.

    release.py                        the checks of `make lint`; prints page:line for each finding
    release.py --version              prints the version
    release.py --vapor COMMAND…       `make vapor`: runs COMMAND, and records for which sources it has succeeded
    release.py --tag COMMAND…         `make release`: the same checks and that record; then COMMAND compiles the package, and
                                      HEAD gets an annotated tag. Nothing is pushed.
"""

import hashlib
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator
from typing import NoReturn

ROOT = pathlib.Path(__file__).resolve().parents[1]
SOURCE = "Sources/Base/HoldfastCore/Release.swift"
NUMBER = r"(?:0|[1-9]\d*)\.(?:0|[1-9]\d*)\.(?:0|[1-9]\d*)"
SECTION = re.compile(r"^## (.*?) *$(.*?)(?=^## |\Z)", re.MULTILINE | re.DOTALL)
# A dependency on Holdfast by its address, and the first argument after the address.
DEPENDENCY = re.compile(r'\.package\(\s*url:\s*"([^"]*(?:holdfast|…)[^"]*)"\s*,?\s*([^,)]*)', re.IGNORECASE)
EXPLANATION = re.compile(r"git[\s/]+(address|URL)", re.IGNORECASE)
# How the page with the manifest tells its readers to require a version.
REQUIREMENT = re.compile(rf'`from:\s+"({NUMBER})"`')
# Only `make vapor` runs these libraries with the real Vapor.
VAPOR_SOURCES = [f"Sources/Integrations/{library}" for library in ("HoldfastVapor", "HoldfastWeb")]
VAPOR_RECORD = ".build-vapor/passed"
DEBIAN_PACKAGE = re.compile(rf"holdfast_({NUMBER})_")


def refuse(reason: str) -> NoReturn:
    sys.exit(f"release: {reason}")


def git(*arguments: str) -> str:
    result = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, encoding="utf-8", check=False)
    if result.returncode != 0:
        refuse(f"git {arguments[0]} failed: {result.stderr.strip()}")
    return result.stdout.strip()


def read(path: str) -> str:
    file = ROOT / path
    return file.read_text(encoding="utf-8") if file.exists() else ""


def current_version() -> str:
    found = re.search(rf'let version = "({NUMBER})"', read(SOURCE))
    return found[1] if found else refuse(f'{SOURCE} has no version of three numbers; write one such as "1.2.0"')


def ordered(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def changelog_findings(version: str, allows_unreleased: bool) -> Iterator[str]:
    sections = SECTION.findall(read("CHANGELOG.md"))
    if allows_unreleased and sections and sections[0][0] == "Unreleased":
        del sections[0]
    titles = [title for title, _ in sections]
    if not dict(sections).get(version, "").strip():
        yield f"CHANGELOG.md: say under '## {version}' what a user gains and must do"
    elif titles[0] != version:
        yield f"CHANGELOG.md: '## {titles[0]}' stands above '## {version}'; give it and {SOURCE} the same number"
    elif any(ordered(title) >= ordered(version) for title in titles[1:] if re.fullmatch(NUMBER, title)):
        yield f"CHANGELOG.md: {version} is not the newest version; choose a higher one, also in {SOURCE}"


def page_findings(page: str, version: str) -> Iterator[str]:
    text = read(page)

    def location(match: re.Match) -> str:
        line = text.count("\n", 0, match.start()) + 1
        return f"{page}:{line}"

    for dependency in DEPENDENCY.finditer(text):
        # A clone can lack the tags, so a manifest names the branch.
        if (dependency[1], dependency[2].strip()) != ("HOLDFAST_GIT_URL", 'branch: "main"'):
            yield f'{location(dependency)}: write url: "HOLDFAST_GIT_URL", branch: "main"'
        elif not EXPLANATION.search(text):
            yield f"{location(dependency)}: say that HOLDFAST_GIT_URL stands for the git address of the repository"
    for requirement in REQUIREMENT.finditer(text):
        if requirement[1] != version and DEPENDENCY.search(text):
            yield f'{location(requirement)}: write from: "{version}"'
    for package in DEBIAN_PACKAGE.finditer(text):
        if package[1] != version:
            yield f"{location(package)}: write holdfast_{version}_ in the name of the Debian package"


def check_pages(version: str, allows_unreleased: bool) -> None:
    # The changelog may name older versions.
    pages = git("ls-files", "-z", "*.md", "*.swift", ":!CHANGELOG.md").split("\0")
    findings = list(changelog_findings(version, allows_unreleased))
    findings += [finding for page in pages if page for finding in page_findings(page, version)]
    if findings:
        sys.exit("\n".join(findings))


def clean_commit() -> str:
    """The commit whose files are in the working tree."""
    if changes := git("status", "--porcelain", "--untracked-files=normal").splitlines():
        refuse(f"{changes[0].split(maxsplit=1)[1]} is not committed; commit or remove all that `git status` lists")
    return git("rev-parse", "HEAD")


def vapor_digest() -> str:
    """A hash of the names and contents of the sources that need `make vapor`, as they are in the working tree."""
    files = git("ls-files", "-z", "--cached", "--others", "--exclude-standard", *VAPOR_SOURCES).split("\0")
    contents = [(file, (ROOT / file).read_bytes()) for file in sorted(files) if (ROOT / file).is_file()]
    return hashlib.sha256(repr(contents).encode()).hexdigest()


def record_vapor(command: list[str]) -> None:
    record, digest = ROOT / VAPOR_RECORD, vapor_digest()
    record.unlink(missing_ok=True)
    if status := subprocess.run(command, cwd=ROOT, check=False).returncode:
        sys.exit(status)
    if vapor_digest() == digest:
        record.parent.mkdir(exist_ok=True)
        record.write_text(digest, encoding="utf-8")


def make_tag(version: str, command: list[str]) -> None:
    commit = clean_commit()
    # SwiftPM reads both spellings as the same version.
    if tags := git("tag", "--list", version, f"v{version}").split():
        refuse(f"the tag {tags[0]} exists already; choose a higher version in {SOURCE}")
    check_pages(version, allows_unreleased=False)
    if read(VAPOR_RECORD) != vapor_digest():
        refuse("these sources of HoldfastVapor and HoldfastWeb have not passed `make vapor` in this clone; run it")
    if subprocess.run(command, cwd=ROOT, check=False).returncode != 0:
        refuse("this commit does not compile; mend it, and run `make traits`")
    if clean_commit() != commit:
        refuse("HEAD has changed during the checks; run `make release` again")
    git("tag", "--annotate", "--message", f"Holdfast {version}", version, commit)
    print(f"tagged {commit[:8]} as {version}; publish it with: git push origin {version}")


def main() -> None:
    match sys.argv[1:]:
        case []:
            check_pages(current_version(), allows_unreleased=True)
        case ["--version"]:
            print(current_version())
        case ["--vapor", *command] if command:
            record_vapor(command)
        case ["--tag", *command] if command:
            make_tag(current_version(), command)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
