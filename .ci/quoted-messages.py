#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that each message which the documentation quotes is in the sources, so that an operator's search for it succeeds.

quoted-messages.py [--list]: prints page:line for each quote that no source has. --list prints all quotes instead.

A quote needs no markup. It is
- a phrase of two words or more between backticks or double quotes, unless it is a command or code, or
- a line of a code block that begins with "holdfast: ".

A program builds a message from literals and values. A quote is therefore cut at its placeholders (…, 'name', words in capitals,
numbers, URLs, processes, lock modes) and between its clauses. Each fragment that remains must be part of one string literal in
Sources. Literals that the code concatenates count as one, and comments do not count. Where the code chooses between words, write
… for them.
"""

import pathlib
import re
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[1]

# Phrases in quotes that Holdfast does not print.
EXCEPTIONS = {
    "no violation",  # printed by Tests/Faults/report.py
    "not found",  # the name of a kind of cache entry
    "minute hour day month weekday",  # the syntax of cron
}

BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
SYMBOL_LINK = re.compile(r"``[^`\s]+``")  # of DocC
OUTPUT_LINE = re.compile(r"^ *holdfast: (.*)", re.MULTILINE)
PHRASE = re.compile(r'`((?:[^`\n]|\n(?!\n))+)`|"((?:[^"`\n]|\n(?!\n))+)"')
TWO_WORDS = re.compile(r"(?<!\S)[A-Za-z][a-z']* (?:\S+ )*?[a-z][a-z']+[,;:]?(?!\S)")
# The first word of a command, a declaration or a setting of a server.
COMMAND = re.compile(
    r"(holdfast|make|swift|brew|sudo|apt-get|systemctl|docker|kubectl|promtool|curl|git|env|jq|redis-cli|tokens|audit|cache|bench"
    r"|monitoring|keys|import|let|try|await|async|appendonly|appendfsync|maxmemory-policy)( |$)"
)
CODE = re.compile(r"[={}<>\[\]\\$]|\w\(|^\W*--?\w|^[./@]|^[A-Z]{3,} [A-Z]")
PLACEHOLDER = re.compile(
    r"""…
    | (?<!\w)'[^' ]*'                 # a name
    | (?<![\w-])[A-Z]+(?![\w-])       # N, NAME, or the error code of a server
    | \S*[\d/@]\S*(?:\ m?s\b)?        # a number with its unit, a path, a URL or a process
    | \b[\w-]+\.\w+                   # a file
    | \b(?:shared|exclusive)\b        # a lock mode
    | [:;,](?:\ |$) | [()]            # between clauses
    """,
    re.VERBOSE,
)

# For each language: a comment, or the delimiter that opens a string.
C_COMMENT = r"//[^\n]*|/\*.*?\*/"
OPENINGS = {
    ".swift": rf'{C_COMMENT}|(?P<open>"""|"|##?"""|##?")',
    ".c": rf"""{C_COMMENT}|'\\?.'|(?P<open>")""",
    ".js": rf"""{C_COMMENT}|/"[^\n]*/g|(?P<open>["'`])""",  # the scripts of the dashboard
    ".lua": r"""--[^\n]*|(?P<open>["'])""",
    ".sql": r"--[^\n]*|(?P<open>')",
}
CONCATENATION = re.compile(r"\s*(?:\+|\.\.)?\s*")


def quotes(page: str) -> Iterator[tuple[int, str]]:
    """The offset and the text of each quote in a page."""
    for block in BLOCK.finditer(page):
        for line in OUTPUT_LINE.finditer(page, block.start(), block.end()):
            yield line.start(), line[1]
    prose = BLOCK.sub(lambda block: "\n" * len(block[0]), page)
    prose = SYMBOL_LINK.sub(lambda link: " " * len(link[0]), prose)
    for match in PHRASE.finditer(prose):
        phrase = " ".join((match[1] or match[2]).split()).removeprefix("holdfast: ")
        if TWO_WORDS.search(phrase) and not (COMMAND.match(phrase) or CODE.search(phrase) or phrase in EXCEPTIONS):
            yield match.start(), phrase


def fragments(quote: str) -> list[str]:
    """The parts of a quote that are the same in each occurrence of the message."""
    parts = (part.strip(" .") for part in PLACEHOLDER.split(quote))
    return [part for part in parts if part]


def read_literal(source: str, start: int, opening: str) -> tuple[str, int]:
    """The string literal whose content begins at an offset, and the offset after it.

    An interpolation becomes a zero byte. The literals inside it follow the result, each after a further zero byte.
    """
    hashes = "#" * opening.count("#")
    closing = opening.lstrip("#") + hashes
    special = re.compile(rf"{closing}|\\{hashes}(.)", re.DOTALL)
    text, nested, offset = "", "", start
    while match := special.search(source, offset):
        text += source[offset : match.start()]
        offset = match.end()
        if match[1] is None:
            break
        if match[1] == "(":
            inner, offset = read_interpolation(source, offset)
            text += "\0"
            nested += inner
        else:
            text += " " if match[1] in "nt\n" else match[1]
    return text + nested + ("\0" if nested else ""), offset


def read_interpolation(source: str, start: int) -> tuple[str, int]:
    """The literals in an interpolation of Swift whose expression begins at an offset, and the offset after it."""
    special = re.compile(r'[()]|#*"')
    nested, depth, offset = "", 1, start
    while depth and (match := special.search(source, offset)):
        offset = match.end()
        if match[0] in "()":
            depth += 1 if match[0] == "(" else -1
        else:
            text, offset = read_literal(source, offset, match[0])
            nested += "\0" + text
    return nested, offset


def literals(file: pathlib.Path) -> str:
    """All string literals of a source file, separated by zero bytes unless the code concatenates them."""
    source = file.read_text(encoding="utf-8")
    openings = re.compile(OPENINGS[file.suffix], re.DOTALL)
    parts, offset = [], 0
    while match := openings.search(source, offset):
        if not match["open"]:
            parts.append("\0")
            offset = match.end()
            continue
        if not CONCATENATION.fullmatch(source, offset, match.start()):
            parts.append("\0")
        text, offset = read_literal(source, match.end(), match["open"])
        parts.append(text)
    return " ".join("".join(parts).split())


def contains(strings: str, fragment: str) -> bool:
    """Whether the fragment occurs as whole words."""
    pattern = re.compile(re.escape(fragment) + r"(?![A-Za-z])")
    return any(not strings[match.start() - 1].isalpha() for match in pattern.finditer(strings))


def main() -> int:
    strings = "\0".join(literals(file) for file in (ROOT / "Sources").rglob("*") if file.suffix in OPENINGS)
    is_complete = True
    for page in [ROOT / "README.md", *sorted((ROOT / "Docs").rglob("*.md"))]:
        text = page.read_text(encoding="utf-8")
        for offset, quote in sorted(quotes(text)):
            line = text.count("\n", 0, offset) + 1
            location = f"{page.relative_to(ROOT)}:{line}"
            if "--list" in sys.argv:
                print(f"{location}: {quote}")
            elif missing := [part for part in fragments(quote) if not contains(strings, part)]:
                print(f'{location}: no message in Sources has "{missing[0]}": {quote}')
                is_complete = False
    return 0 if is_complete else 1


if __name__ == "__main__":
    sys.exit(main())
