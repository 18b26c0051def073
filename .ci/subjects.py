#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""subjects.py FILTER KINDS: prints the test modules of these kinds in which FILTER can match, as a value for HOLDFAST_ONLY.

Swift Testing matches FILTER against MODULE.SUITE/FUNCTION, which is known only after compiling. This script therefore
looks for the filter's words in the declarations of each module. It prints nothing, which means all modules, if it
finds none or if the filter is more than names joined by `.`, `/` and `|`.
"""

import pathlib
import re
import sys

TESTS = pathlib.Path(__file__).resolve().parents[1] / "Tests"
NAMES = re.compile(r"(?:[\w ,'^$./|-]|\\[./])+")
DECLARATION = re.compile(r"\b(?:func|struct|class|enum|actor|extension) ((?:`[^`]+`)?[^{]*)")


def declared_names(folder: pathlib.Path) -> list[str]:
    files = list(folder.rglob("*.swift"))
    return [file.name for file in files] + [text for file in files for text in DECLARATION.findall(file.read_text(encoding="utf-8"))]


def modules_for(pattern: str, kinds: list[str]) -> list[str]:
    if not NAMES.fullmatch(pattern):
        return []
    alternatives = [re.split(r"[\\./^$]", alternative) for alternative in pattern.split("|")]
    chosen = []
    for kind in map(str.title, kinds):
        for folder in sorted(TESTS.glob(f"{kind}/*/*/")):
            module = f"{folder.name}{kind}Tests"
            names = "\n".join([module, *declared_names(folder)])
            if any(all(word in names for word in words) for words in alternatives):
                chosen.append(module)
    return chosen


if __name__ == "__main__":
    print(",".join(modules_for(sys.argv[1], kinds=sys.argv[2].split(","))))
