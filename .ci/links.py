#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that each relative link in the Markdown pages leads to a file, and its anchor to a heading. Prints page:line for the others."""

import functools
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
PAGES = ("*.md", "Docs/**/*.md", "Benchmarks/*.md", "Tests/Stress/Chaos/**/*.md", "Examples/*.md", "Examples/HTTP/*.md", "Examples/Sources/*/*.md")
BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)
LINK = re.compile(r"\]\((?!<?[a-z]+:)([^)#\s]*)(?:#([^)\s]*))?\)")


def prose(page: pathlib.Path) -> str:
    """The page with empty lines instead of its code blocks."""
    return BLOCK.sub(lambda block: "\n" * block[0].count("\n"), page.read_text(encoding="utf-8"))


@functools.cache
def anchors(page: pathlib.Path) -> set[str]:
    """The anchors of the headings as GitHub forms them: a repeated one gets a number."""
    names = [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in HEADING.findall(prose(page))]
    return {f"{name}-{names[:index].count(name)}" if name in names[:index] else name for index, name in enumerate(names)}


def main() -> int:
    broken = []
    for page in sorted(page for pattern in PAGES for page in ROOT.glob(pattern)):
        for number, line in enumerate(prose(page).split("\n"), 1):
            for path, anchor in LINK.findall(line):
                target = page.parent / path if path else page
                if not target.exists():
                    broken.append(f"{page.relative_to(ROOT)}:{number}: there is no {path}")
                elif anchor and target.suffix == ".md" and anchor not in anchors(target):
                    broken.append(f"{page.relative_to(ROOT)}:{number}: {target.name} has no heading for #{anchor}")
    for line in broken:
        print(line)
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
