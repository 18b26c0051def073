#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Type-checks every Swift sample of README.md and Docs against the compiled modules.

    check.py MODULES [PAGE...]

MODULES is the folder of compiled modules, such as .build/debug/Modules. Docs/HTTP.md, Docs/Python.md, Docs/Services.md and
Docs/Values.md need those that `make traits` compiles, and are checked only when they are named. A sample is a block that begins with ```swift; one that
begins with ```swift manifest is a part of a Package.swift and is left out. The samples of a page are read in order: an import
holds for those that follow. Statements become the body of an asynchronous function; a sample with @main or an extension stands
by itself. Context/Common.swift, and Context/PAGE.swift for one page, declare what samples use without saying where it comes
from. The pages of Docs/Reference.docc share Context/Reference.swift.
"""

import pathlib
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / ".ci"))
from modulemaps import module_map_flags

ROOT = pathlib.Path(__file__).resolve().parents[2]
CONTEXT = pathlib.Path(__file__).with_name("Context")
REFERENCE = ROOT / "Docs" / "Reference.docc"
WITH_TRAITS = {ROOT / "Docs" / name for name in ("HTTP.md", "Python.md", "Services.md", "Values.md")}
SAMPLE = re.compile(r"^```swift *\n(.*?)^```", re.MULTILINE | re.DOTALL)
STANDS_ALONE = re.compile(r"^(@main|(public |package |private )?(extension|protocol|actor) )", re.MULTILINE)
STAND_INS = re.compile(r"^import (Vapor|Fluent|Queues|Jobs)$")  # Context/Vapor.swift declares what samples use of these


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


def check(page: pathlib.Path, modules: str, folder: pathlib.Path) -> bool:
    """Whether all samples of a page pass; prints what the compiler says otherwise."""
    text, count = source(page)
    file = folder / f"{page.stem}Samples.swift"
    file.write_text(text, encoding="utf-8")
    built = pathlib.Path(modules).parent
    shims = module_map_flags(built)
    plugin = built / "HoldfastMacrosPlugin-tool"
    if plugin.exists():
        shims += ["-load-plugin-executable", f"{plugin}#HoldfastMacrosPlugin"]
    command = ["swiftc", "-typecheck", "-parse-as-library", "-swift-version", "6", "-suppress-warnings", "-I", modules]
    subject = REFERENCE.stem if REFERENCE in page.parents else page.stem
    context = [str(CONTEXT / name) for name in ("Common.swift", f"{subject}.swift") if (CONTEXT / name).exists()]
    result = subprocess.run([*command, *shims, str(file), *context], capture_output=True, text=True, check=False)
    errors = [line for line in result.stderr.split("\n") if re.match(r"\S+:\d+:\d+: error: ", line)]
    if result.returncode:
        print("\n".join(errors) or result.stderr, file=sys.stderr)
    print(f"{page.relative_to(ROOT)}: {count} samples, {len(errors)} errors")
    return result.returncode == 0


def main() -> int:
    modules = sys.argv[1]
    pages = [pathlib.Path(name).resolve() for name in sys.argv[2:]]
    pages = pages or [ROOT / "README.md", *sorted(set((ROOT / "Docs").glob("*.md")) - WITH_TRAITS), *sorted(REFERENCE.rglob("*.md"))]
    with tempfile.TemporaryDirectory() as folder:
        pages = [page for page in pages if SAMPLE.search(page.read_text(encoding="utf-8"))]
        results = [check(page, modules, pathlib.Path(folder)) for page in pages]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
