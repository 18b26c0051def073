#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Builds the API reference of all libraries with DocC. A warning is an error.

    docs.py BUILD OUTPUT

BUILD is a finished debug build with all traits, as `make traits` leaves it. It must be of the sources as they are, because the
comments are read from them by position. OUTPUT becomes a static web site.

DocC resolves a link such as ``LockError`` only within one module, and the comments link across libraries. It therefore gets the
symbols of all libraries as one module. In Docs/Reference.docc, Libraries has a page for each library, and Types orders the members
of the main types. What the page of a library does not list is added at its end.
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
# What a library brings: its own declarations, and those of modules that it exports again.
EXPORTED = {
    "HoldfastCache": ["HoldfastEviction", "HoldfastTiers"],
    "HoldfastHTTPClient": ["HoldfastWeb"],
    "HoldfastHummingbird": ["HoldfastWeb"],
    "HoldfastMemcached": ["HoldfastConnection"],
    "HoldfastPostgres": ["HoldfastPostgresClient"],
    "HoldfastRedis": ["HoldfastRedisClient"],
    "HoldfastServer": ["HoldfastOperators"],
    "HoldfastVapor": ["HoldfastWeb"],
}
MANIFEST = (ROOT / "Package.swift").read_text(encoding="utf-8")
LISTED = re.findall(r'"(\w+)"', " ".join(re.findall(r"let (?:libraries|cacheParts) = \[(.*?)\]", MANIFEST, re.DOTALL)))
LIBRARIES = LISTED + re.findall(r'\.library\(name: "(\w+)"', MANIFEST)
CATALOG = ROOT / "Docs" / "Reference.docc"
MODULE = "Holdfast"
START = f'<!doctype html><title>{MODULE}</title><meta http-equiv="refresh" content="0; url=documentation/{MODULE.lower()}/">\n'


@functools.cache
def target() -> str:
    """The triple for which the compiler builds on this machine."""
    info = subprocess.run(["swift", "-print-target-info"], capture_output=True, text=True, check=True)
    return json.loads(info.stdout)["target"]["triple"]


def extract(module: str, build: pathlib.Path) -> dict[str, dict]:
    """The symbol graphs of a module: its own under "", and its extensions under the name of the extended module."""
    swift = pathlib.Path(shutil.which("swift") or "swift").resolve()
    with tempfile.TemporaryDirectory() as folder:
        command = [swift.with_name("swift-symbolgraph-extract"), "-module-name", module, "-target", target(), "-I", build / "Modules"]
        options = ["-skip-synthesized-members", "-emit-extension-block-symbols", "-output-dir", folder]
        if subprocess.run([*command, *options, *module_map_flags(build)], check=False).returncode:
            sys.exit(f"docs.py: {module} cannot be read from {build}")
        files = sorted(pathlib.Path(folder).iterdir())
        return {file.name.split(".")[0].partition("@")[2]: json.loads(file.read_text(encoding="utf-8")) for file in files}


def dissolve_extensions(graph: dict) -> None:
    """Gives the members and conformances of each extension to the type that it extends."""
    types = {link["source"]: link["target"] for link in graph["relationships"] if link["kind"] == "extensionTo"}
    graph["symbols"] = [symbol for symbol in graph["symbols"] if symbol["identifier"]["precise"] not in types]
    graph["relationships"] = [link for link in graph["relationships"] if link["kind"] != "extensionTo"]
    for link in graph["relationships"]:
        link.update({end: types.get(link[end], link[end]) for end in ("source", "target")})
    for symbol in graph["symbols"]:
        symbol.get("swiftExtension", {})["extendedModule"] = MODULE


def name_libraries(symbol: dict, libraries: list[str]) -> None:
    """Ends the comment of a symbol with the libraries that provide it."""
    if "docComment" in symbol:
        links = " or ".join(f"<doc:{library}-Library>" for library in libraries)
        symbol["docComment"]["lines"] += [{"text": ""}, {"text": f"Library: {links}"}]


def complete(page: pathlib.Path, names: set[str]) -> None:
    """Marks a page as that of a library, and adds to its topics the symbols that they lack."""
    text = page.read_text(encoding="utf-8").replace("\n## ", '\n@Metadata {\n@TitleHeading("Library")\n}\n\n## ', 1)
    listed = set(re.findall(r"^- ``(.*?)(?:-[^`]*)?``", text, re.MULTILINE))
    if remaining := sorted(names - listed):
        text += "\n### Other symbols\n\n" if listed else "\n## Topics\n\n"
    page.write_text(text + "".join(f"- ``{name}``\n" for name in remaining), encoding="utf-8")


def assemble(catalog: pathlib.Path, build: pathlib.Path) -> None:
    """Adds the symbols of all libraries to a copy of the catalog."""
    providers = {library: [library] for library in LIBRARIES}
    for library, modules in EXPORTED.items():
        for module in set(modules) - set(LIBRARIES):
            providers.setdefault(module, []).append(library)
    merged: dict[str, dict] = {}
    names: dict[str, set[str]] = {library: set() for library in LIBRARIES}
    for module, libraries in sorted(providers.items()):
        for extended, graph in extract(module, build).items():
            if extended in providers:
                dissolve_extensions(graph)
            for symbol in graph["symbols"]:
                if extended or len(symbol["pathComponents"]) == 1:
                    name_libraries(symbol, libraries)
            for library in [] if extended else libraries:
                names[library] |= {symbol["pathComponents"][0] for symbol in graph["symbols"]}
            name = f"{MODULE}@{extended}" if extended and extended not in providers else MODULE
            whole = merged.setdefault(name, graph | {"module": graph["module"] | {"name": MODULE}, "symbols": [], "relationships": []})
            whole["symbols"] += graph["symbols"]
            whole["relationships"] += graph["relationships"]
    for name, graph in merged.items():
        (catalog / f"{name}.symbols.json").write_text(json.dumps(graph), encoding="utf-8")
    for library in LIBRARIES:
        page = catalog / "Libraries" / f"{library}-Library.md"
        if not page.exists():
            sys.exit(f"docs.py: {library} needs the page {(CATALOG / page.relative_to(catalog)).relative_to(ROOT)}")
        complete(page, names[library])


def main() -> int:
    build, output = map(pathlib.Path, sys.argv[1:])
    with tempfile.TemporaryDirectory() as folder:
        catalog = shutil.copytree(CATALOG, pathlib.Path(folder, f"{MODULE}.docc"))
        assemble(catalog, build)
        command = ["docc", "convert", catalog, "--output-path", output, "--warnings-as-errors", "--ide-console-output"]
        result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(result.stdout.replace(str(catalog), str(CATALOG)), end="", file=sys.stderr)
    if result.returncode == 0:
        (output / "index.html").write_text(START, encoding="utf-8")
    return result.returncode


if __name__ == "__main__":
    sys.exit(main())
