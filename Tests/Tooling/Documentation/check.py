#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Type-checks every Swift sample of README.md and Docs against the compiled modules.

    check.py MODULES            all pages
    check.py MODULES PAGE...    these pages

MODULES has the modules of a build with all traits, such as .build-traits/debug/Modules. A sample is a block that begins with ```swift; one
with more on that line is left to manifests.py or tutorial.py, or shows other libraries. The samples of a page share their imports.
Statements become the body of an asynchronous function; a sample with @main, @Test or an extension stands by itself.
Context/Common.swift, and Context/PAGE.swift for one page, declare what samples use without saying where it comes from.
The pages of Docs/Reference.docc share Context/Reference.swift.
Each call of a cache that a page names, in a sample or in its text, must exist on the cache that its first sample creates.
Samples for Vapor are checked against the stand-ins of Tests/Support/Vapor. The pages on Vapor and on jobs must quote their examples unchanged.
"""

import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / ".ci"))
from modulemaps import module_map_flags

ROOT = pathlib.Path(__file__).resolve().parents[3]
CONTEXT = pathlib.Path(__file__).with_name("Context")
REFERENCE = ROOT / "Docs" / "Reference.docc"
SAMPLE = re.compile(r"^```swift *\n(.*?)^```", re.MULTILINE | re.DOTALL)
STANDS_ALONE = re.compile(r"^(@main|@Test |(public |package |private )?(extension|protocol|actor) )", re.MULTILINE)
STAND_INS = re.compile(r"^import (FluentPostgresDriver|Queues)$")  # Context/Vapor.swift declares what samples use of these
QUOTED = {
    "Jobs": ROOT / "Examples" / "Sources" / "TenantJobs" / "main.swift",
    "Vapor": ROOT / "Examples" / "VaporShop" / "Sources" / "VaporShop" / "configure.swift",
}
# A statement that creates a cache, with its closures and its loader, and the name of that cache.
CREATES_CACHE = re.compile(r"^( *)let (\w+) = try [\w.]*caches\.(?:cache|sharedCache)\(.*\n(?:\1[ }].*\n)*", re.MULTILINE)
# The calls that the API reference lists for caches.
CACHE_CALLS = {
    name
    for page in ("Cache", "AsyncCache")
    for name in re.findall(r"^- ``(\w+)\(", (ROOT / f"Docs/Reference.docc/Types/{page}.md").read_text("utf-8"), re.MULTILINE)
}


def source(page: pathlib.Path) -> tuple[str, int]:
    """The samples of a page as one source file, and their number."""
    text = page.read_text(encoding="utf-8")
    imports: list[str] = []
    parts: list[str] = []
    for number, sample in enumerate(SAMPLE.finditer(text), 1):
        lines = sample[1].split("\n")
        for index, line in enumerate(lines):
            if re.match(r"(public )?import ", line):
                imports.append(STAND_INS.sub("import Foundation", line))
                lines[index] = ""
        first = text.count("\n", 0, sample.start(1)) + 1
        body = f'#sourceLocation(file: "{page.relative_to(ROOT)}", line: {first})\n' + "\n".join(lines)
        if not STANDS_ALONE.search(sample[1]):
            body = f"private func sample{number}() async throws {{\n{body}\n}}"
        parts.append(f"{body}\n#sourceLocation()\n")
    return "\n".join(sorted(set(imports)) + parts), len(parts)


def context(page: pathlib.Path) -> list[pathlib.Path]:
    """The files that are compiled with the samples of a page."""
    subject = REFERENCE.stem if REFERENCE in page.parents else page.stem
    return [file for file in (CONTEXT / "Common.swift", CONTEXT / f"{subject}.swift") if file.exists()]


def compiler(modules: pathlib.Path) -> list[str]:
    """The command that type-checks files. With -wmo it loads the modules once, not once for each file."""
    command = ["swiftc", "-typecheck", "-wmo", "-parse-as-library", "-swift-version", "6", "-suppress-warnings"]
    command += ["-I", str(modules), *module_map_flags(modules.parent)]
    plugin = modules.with_name("HoldfastMacrosPlugin-tool")
    if plugin.exists():
        command += ["-load-plugin-executable", f"{plugin}#HoldfastMacrosPlugin"]
    return command


def missing_calls(page: pathlib.Path, command: list[str], file: pathlib.Path) -> list[str]:
    """The errors of the compiler for calls that a guide to caches names, and that the cache of its first sample lacks."""
    samples = file.read_text(encoding="utf-8")
    cache = CREATES_CACHE.search(samples)
    if page.parent.name != "Cache" or not cache:
        return []
    text = page.read_text(encoding="utf-8")
    names = set(re.findall(rf"\b{cache[2]}\.(\w+)\(", text)) | (set(re.findall(r"`(\w+)[(`]", text)) & CACHE_CALLS)
    # Without arguments, a call that exists is at worst ambiguous.
    uses = "".join(f"_ = {cache[2]}.{name}\n" for name in sorted(names))
    file.write_text(samples[: cache.end()] + uses + samples[cache.end() :], encoding="utf-8")
    result = subprocess.run([*command, file, *context(page)], capture_output=True, text=True, check=False)
    return [line for line in result.stderr.split("\n") if re.match(r"\S+:\d+:\d+: error: .* has no member", line)]


def check(page: pathlib.Path, command: list[str]) -> bool:
    """Whether all samples of a page pass; prints what the compiler says otherwise."""
    text, count = source(page)
    if page.stem in QUOTED and QUOTED[page.stem].read_text(encoding="utf-8").split("\n", 2)[2] not in page.read_text(encoding="utf-8"):
        sys.stderr.write(f"{page.relative_to(ROOT)}:1: the sample differs from {QUOTED[page.stem].relative_to(ROOT)}\n")
        return False
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, f"{page.stem}Samples.swift")
        file.write_text(text, encoding="utf-8")
        result = subprocess.run([*command, file, *context(page)], capture_output=True, text=True, check=False)
        errors = [line for line in result.stderr.split("\n") if re.match(r"\S+:\d+:\d+: error: ", line)]
        errors = errors or missing_calls(page, command, file)
    if result.returncode or errors:
        sys.stderr.write(("\n".join(errors) or result.stderr) + "\n")
    sys.stdout.write(f"{page.relative_to(ROOT)}: {count} samples, {len(errors)} errors\n")
    return result.returncode == 0 and not errors


def main() -> int:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    command, names = compiler(pathlib.Path(sys.argv[1])), sys.argv[2:]
    pages = [pathlib.Path(name).resolve() for name in names] or [ROOT / "README.md", *sorted((ROOT / "Docs").rglob("*.md"))]
    with concurrent.futures.ThreadPoolExecutor(min(os.cpu_count() or 1, 4)) as pool:
        results = [pool.submit(check, page, command) for page in pages if source(page)[1]]
    return 0 if all(result.result() for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())
