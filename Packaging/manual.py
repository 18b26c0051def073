#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""manual.py PROGRAM FOLDER: writes a manual page for the program and one for each command, from the program's own help."""

import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

# Which section a paragraph of the help belongs to, by how it begins, and whether the beginning stays.
SECTIONS = [
    (r"Examples?:$", "EXAMPLES", False),
    (r"Environment ", "ENVIRONMENT", True),
    (r"Exit codes:$", "EXIT STATUS", False),
    (r"Exit codes|Exits with|The exit code", "EXIT STATUS", True),
    (r"", "DESCRIPTION", True),
]
ORDER = ["DESCRIPTION", "OPTIONS", "COMMANDS", "ENVIRONMENT", "EXIT STATUS", "EXAMPLES", "SEE ALSO"]
# Characters that roff would replace with typographic ones, which a shell does not understand.
ESCAPES = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "^": r"\(ha", "~": r"\(ti", "\0": ""}


def escaped(text):
    text = "".join(ESCAPES.get(c, c if c.isascii() else f"\\[u{ord(c):04X}]") for c in text)
    return r"\&" + text if text.startswith(".") else text


def prose(text):
    """A paragraph: `code` is bold, and the help of another command is a reference to its page."""
    text = re.sub(r"`(holdfast[a-z -]*?) --help`", lambda match: reference(match[1].split()), text)
    parts = text.split("`")
    return "".join(rf"\fB{escaped(part)}\fR" if index % 2 else escaped(part) for index, part in enumerate(parts))


def reference(path):
    return f"`{'-'.join(path)}`(1)"


def entry(term, text):
    """An entry of a list, whose term is roff already."""
    return f".TP\n{term}\n{prose(text)}"


def indented(lines):
    """The indented lines of the help: a list if each has a term and a text, otherwise code."""
    entries = []
    for line in lines:
        match = re.match(r"  (\S.*?)  +(\S.*)$", line)
        if match:
            entries.append([match[1], match[2]])
        elif entries and line.startswith("      "):
            entries[-1][1] += " " + line.strip()
        else:
            return code(lines)
    return "\n".join(entry(rf"\fB{escaped(term)}\fR", text) for term, text in entries)


def code(lines):
    return "\n".join([".RS 4", ".EX", *(escaped(line[2:]) for line in lines), ".EE", ".RE"])


def described(discussion):
    """The sections that the help of a command has, as lists of paragraphs."""
    sections = {}
    for paragraph in re.split(r"\n\n+", discussion.strip()) if discussion else []:
        lines = paragraph.split("\n")
        section, stays = next((name, stays) for start, name, stays in SECTIONS if re.match(start, lines[0]))
        text = [line for line in lines if not line.startswith("  ")]
        rest = [line for line in lines if line.startswith("  ")]
        paragraphs = sections.setdefault(section, [])
        if stays:
            paragraphs.append(prose(" ".join(text)))
        if rest:
            paragraphs.append(code(rest) if section == "EXAMPLES" else indented(rest))
    return sections


def option(argument):
    value = rf"\fI{escaped(argument['valueName'])}\fR"
    names = [
        rf"\fB{escaped(('-' if name['kind'] == 'short' else '--') + name['name'])}\fR" for name in argument.get("names", [])
    ]
    term = ", ".join(names) + (f" {value}" if argument["kind"] == "option" else "") if names else value
    notes = []
    if "allValues" in argument:
        notes.append("values: " + ", ".join(argument["allValues"]))
    if "defaultValue" in argument:
        notes.append("default: " + argument["defaultValue"])
    return entry(term, " ".join([argument.get("abstract", "")] + ([f"({'; '.join(notes)})"] if notes else [])))


def synopsis(program, path):
    """The usage that the program prints, with [options] instead of each option that can be left out."""
    text = subprocess.run([program, *path[1:], "--help"], check=True, capture_output=True, text=True).stdout
    usage = re.search(r"^USAGE: (.*?)\n\n", text, re.MULTILINE | re.DOTALL)[1]
    short = re.sub(r" \[-[^]]*\]", "", usage)
    words = (short if short == usage else short + " [<options>]").removeprefix(" ".join(path))
    return rf"\fB{escaped(' '.join(path))}\fR" + re.sub(r"<(.*?)>", r"\\fI\1\\fR", escaped(words))


def page(program, path, command, heading):
    commands = [child for child in command.get("subcommands", []) if child["shouldDisplay"] and child["commandName"] != "help"]
    sections = described(command.get("discussion"))
    options = [
        option(argument)
        for argument in sorted(command["arguments"], key=lambda argument: argument["kind"] != "positional")
        # Each command has these two; the first page lists them.
        if argument["shouldDisplay"] and (len(path) == 1 or argument["valueName"] not in ("help", "version"))
    ]
    if options:
        sections["OPTIONS"] = ["\n".join(options)]
    if commands:
        entries = [entry(prose(reference([*path, child["commandName"]])), child["abstract"]) for child in commands]
        sections["COMMANDS"] = ["\n".join(entries)]
    if len(path) > 1:
        sections["SEE ALSO"] = [prose(", ".join(reference(path[:length]) for length in range(len(path) - 1, 0, -1)))]

    abstract = command["abstract"].rstrip(".").replace("`", "")
    lines = [
        heading,
        ".SH NAME",
        rf"{escaped('-'.join(path))} \- {escaped(abstract[0].lower() + abstract[1:])}",
        ".SH SYNOPSIS",
        synopsis(program, path),
    ]
    for name in ORDER:
        if name in sections:
            text = "\n.PP\n".join(sections[name])
            # Code and lists begin a paragraph themselves.
            lines += [f'.SH "{name}"', re.sub(r"^\.PP\n(?=\.(RS|TP))", "", text, flags=re.MULTILINE)]
    Path(f"{'-'.join(path)}.1").write_text("\n".join(lines) + "\n", encoding="ascii")
    for child in commands:
        child_path = [*path, child["commandName"]]
        page(program, child_path, child, heading.replace(title(path), title(child_path), 1))


def title(path):
    return escaped("-".join(path).upper())


def help_of(*words):
    output = subprocess.run([*words, "--experimental-dump-help"], check=True, capture_output=True, text=True).stdout
    return json.loads(output)["command"]


def main():
    program, folder = os.path.abspath(sys.argv[1]), sys.argv[2]
    command = help_of(program)
    # The server is a program of its own, and only it knows its options.
    serve = next(child for child in command["subcommands"] if child["commandName"] == "serve")
    serve.update(help_of(program, "serve"), commandName="serve")
    version = subprocess.run([program, "--version"], check=True, capture_output=True, text=True).stdout.split()[1]
    date = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
    os.makedirs(folder, exist_ok=True)
    os.chdir(folder)
    path = [command["commandName"]]
    page(program, path, command, f'.TH {title(path)} 1 {date} "holdfast {version}" "Holdfast Manual"')


if __name__ == "__main__":
    main()
