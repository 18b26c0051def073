#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Compares the public API of the libraries with the released one.

    api.py BUILD [--new | --write | --exact]

BUILD is a finished debug build with all traits, as `make traits` leaves it. Tests/API has a page for each library of
Package.swift, with a line for each declaration that programs can use. A line that is gone is a break: keep the declaration,
deprecated if need be, and add the better one. --new lists what the pages do not have yet, and --write adds it, for a release.
A missing page is an error; that of a library that is not released yet is empty.
A call of `Cache` or `SharedCache` that `LoadingCache` lacks is an error.
With --exact, as in `make release`, a declaration that they do not have is an error too.
"""

import functools
import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from modulemaps import module_map_flags

ROOT = pathlib.Path(__file__).resolve().parents[1]
PAGES = ROOT / "Tests" / "API"
# What a library brings: its own declarations, and those of modules that it exports again.
EXPORTED = {
    "HoldfastCodec": ["HoldfastJSONSchema", "HoldfastMessagePack", "HoldfastPickle"],
    "HoldfastHTTPClient": ["HoldfastHTTP"],
    "HoldfastHummingbird": ["HoldfastHTTP", "HoldfastWeb"],
    "HoldfastKit": ["HoldfastSetup"],
    "HoldfastMemcached": ["HoldfastMemcachedClient", "HoldfastConnection"],
    "HoldfastPostgres": ["HoldfastPostgresClient"],
    "HoldfastPostgresKit": ["HoldfastSetup"],
    "HoldfastRedis": ["HoldfastRedisClient"],
    "HoldfastSQLite": ["HoldfastSQLiteLocks"],
    "HoldfastVapor": ["HoldfastWeb"],
}
MANIFEST = (ROOT / "Package.swift").read_text(encoding="utf-8")
LISTED = re.findall(r'"(\w+)"', re.search(r"let libraries = \[(.*?)\]", MANIFEST, re.DOTALL)[1])
LIBRARIES = LISTED + re.findall(r'\.library\(name: "(\w+)"', MANIFEST)
# Types such as HoldfastService begin like the modules.
MODULE_PREFIX = re.compile(rf"\b({'|'.join(path.name for path in ROOT.glob('Sources/**/Holdfast*') if path.is_dir())})\.")

# Conformances that the compiler adds by itself.
COMMON = {"Copyable", "Escapable", "SendableMetatype", "BitwiseCopyable"}
# Protocols that programs cannot name, though the compiler lists conformances to them.
HIDDEN = {
    name
    for file in ROOT.glob("Sources/**/*.swift")
    for name in re.findall(r"^(?:package )?protocol (\w+)", file.read_text(encoding="utf-8"), re.MULTILINE)
}
# Protocols whose extensions have the calls of these types; the compiler lists such a call only under the protocol.
ADOPTERS = {"AsyncCache": ["SharedCache", "LoadingCache"]}
CACHE_CALL = re.compile(r"(?:func|var) (Cache|SharedCache|LoadingCache)\.([^.\s]+?):? ")
KINDS = {"constructor": "", "enumelement": "case ", "typealias": "typealias ", "associatedtype": "associatedtype "}


def signature(node: dict) -> str:
    """What follows the name of a declaration: arguments, result, or type."""
    types = [child["printedName"] for child in node.get("children", []) if child["kind"].startswith("Type")]
    if not types or node["declKind"] in ("Class", "Struct", "Enum", "Protocol"):
        return ""
    if node["declKind"] in ("Func", "Constructor", "Subscript"):
        throws = " throws" if node.get("throwing") else ""
        return f" ({', '.join(types[1:])}){throws} -> {types[0]}"
    return f": {types[0]}"


def lines(node: dict, path: str, module: str) -> list[str]:
    """The declarations below a node that programs can use, one line each."""
    found = []
    for child in node.get("children", []):
        kind = child.get("declKind", "Import")
        is_foreign = child.get("moduleName") != module and not child.get("isExternal")
        if kind in ("Import", "Accessor") or child.get("isInternal") or is_foreign:
            continue
        name = path + child["printedName"]
        word = KINDS.get(kind.lower(), f"{kind.lower()} ")
        if not child.get("isExternal"):
            found.append(f"{'static ' if child.get('static') else ''}{word}{name}{signature(child)}")
        for conformance in child.get("conformances", []):
            # Types of other modules conform to much that is not ours.
            is_moved = child.get("moduleName") in EXPORTED.get(module, [])
            is_ours = not child.get("isExternal") or is_moved or "Holdfast" in conformance.get("usr", "")
            if is_ours and conformance["name"] not in COMMON | HIDDEN:
                found.append(f"{name}: {conformance['printedName']}")
        found += lines(child, f"{name}.", module)
    return found


def with_adopted(declarations: set[str]) -> set[str]:
    """The declarations, and the calls of a protocol once more for each type that has them by its conformance."""
    adopted = {
        line.replace(f" {protocol}.", f" {adopter}.", 1).replace("Self.", "")
        for protocol, adopters in ADOPTERS.items()
        for line in declarations
        if line.startswith((f"func {protocol}.", f"var {protocol}."))
        for adopter in adopters
    }
    return declarations | adopted


def lacking_in_loading_cache(declarations: set[str]) -> list[str]:
    """The calls that a cache loses when it is given a loader."""
    calls = {match.groups() for line in declarations if (match := CACHE_CALL.match(line))}
    return sorted(f"{owner}.{name}" for owner, name in calls if ("LoadingCache", name) not in calls)


def digester() -> str:
    """The tool that comes with the compiler."""
    swift = pathlib.Path(shutil.which("swift") or "swift").resolve()
    return str(swift.with_name("swift-api-digester"))


@functools.cache
def target() -> str:
    """The triple for which the compiler builds on this machine."""
    info = subprocess.run(["swift", "-print-target-info"], capture_output=True, text=True, check=True)
    return json.loads(info.stdout)["target"]["triple"]


def declarations(module: str, build: pathlib.Path) -> list[str]:
    """The public declarations of a compiled module."""
    # A build keeps the modules of earlier commits.
    if not any(ROOT.glob(f"Sources/**/{module}")):
        sys.exit(f"api.py: there is no module {module} in Sources; correct Package.swift or EXPORTED")
    with tempfile.TemporaryDirectory() as folder:
        page = pathlib.Path(folder, "api.json")
        command = [digester(), "-dump-sdk", "-module", module, "-I", str(build / "Modules"), "-sdk", "/"]
        options = ["-target", target(), "-avoid-location", "-avoid-tool-args", "-o", str(page)]
        result = subprocess.run([*command, *options, *module_map_flags(build)], capture_output=True, text=True, check=False)
        if not page.exists() or "error:" in result.stderr:
            sys.exit(f"api.py: {module} cannot be read:\n{result.stderr}")
        found = lines(json.loads(page.read_text(encoding="utf-8"))["ABIRoot"], "", module)
        # A type may move to a module that is exported again.
        return [MODULE_PREFIX.sub("", line) for line in found]


def main() -> int | str:
    build = pathlib.Path(sys.argv[1])
    breaks, unwritten, missing, lacking = 0, [], [], []
    for library in sorted({page.stem for page in PAGES.glob("*.txt")} - set(LIBRARIES)):
        print(f"{library}: the library is gone")
        breaks += 1
    for library in LIBRARIES:
        present = {line for module in [library, *EXPORTED.get(library, [])] for line in declarations(module, build)}
        present = with_adopted(present)
        lacking += lacking_in_loading_cache(present)
        page = PAGES / f"{library}.txt"
        released = set(page.read_text(encoding="utf-8").splitlines()) if page.exists() else set()
        for line in sorted(released - present):
            print(f"{library}: gone or changed: {line}")
            breaks += 1
        if "--exact" not in sys.argv:
            print(f"{library}: {len(released)} declarations, {len(present - released)} new")
        if "--new" in sys.argv:
            print("".join(f"    {line}\n" for line in sorted(present - released)), end="")
        if "--write" in sys.argv:
            # What is gone stays on the page, so that writing hides no break.
            PAGES.mkdir(exist_ok=True)
            page.write_text("".join(f"{line}\n" for line in sorted(present | released)), encoding="utf-8")
        elif not page.exists():
            missing.append(library)
        elif present - released:
            unwritten.append(library)
    if breaks:
        return "api.py: released programs use what is gone; put it back, deprecated if need be"
    if lacking:
        return f"api.py: LoadingCache lacks {', '.join(lacking)}; add the call to an extension of AsyncCache"
    if missing:
        return f"api.py: Tests/API has no page for {', '.join(missing)}; restore it, or add an empty one for a new library"
    if unwritten and "--exact" in sys.argv:
        return f"api.py: Tests/API lacks declarations of {', '.join(unwritten)}; run `.ci/api.py {build} --write` and commit"
    return 0


if __name__ == "__main__":
    sys.exit(main())
