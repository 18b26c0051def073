#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that the runbook names each shipped alert, and that the table of alerts in Metrics.md is current.

alerts.py [--write]: --write makes that table anew. MonitoringTests keeps the file of rules equal to the exported one.
"""

import pathlib
import re
import sys

DOCS = pathlib.Path(__file__).resolve().parents[1] / "Docs"
HEAD = "| alert | severity | after | meaning |\n|---|---|---|---|\n"


def sections(runbook: str) -> dict[str, str]:
    """For each name, the anchor of the section that its first mention links to, or else stands in."""
    anchors: dict[str, str] = {}
    section = ""
    for line in runbook.split("\n"):
        if line.startswith("## "):
            section = re.sub(r"[^\w -]", "", line[3:].lower()).replace(" ", "-")
        link = re.match(r"\| \[.*?\]\(#(.*?)\)", line)
        for name in re.findall(r"`(Holdfast\w+)`", line):
            anchors.setdefault(name, link[1] if link else section)
    return anchors


def row(rule: dict[str, str], anchor: str) -> str:
    """The row of a rule, with its summary but without the labels in that."""
    meaning = re.sub(r"^{{.*?}}: | \({{.*}}\)| {{.*?}}", "", rule["summary"].strip('"'))
    return f"| [`{rule['alert']}`](../Operations/Runbook.md#{anchor}) | {rule['severity']} | {rule.get('for', 'at once')} | {meaning} |\n"


def main() -> int:
    parts = re.split(r"- (?=alert: )", (DOCS / "Monitoring/holdfast.rules.yml").read_text(encoding="utf-8"))[1:]
    rules = [dict(re.findall(r"^ *(\w+): (.*)", part, re.MULTILINE)) for part in parts]
    anchors = sections((DOCS / "Operations/Runbook.md").read_text(encoding="utf-8"))
    if missing := [rule["alert"] for rule in rules if rule["alert"] not in anchors]:
        print(f"Docs/Operations/Runbook.md:1: no symptom names {', '.join(missing)}")
        return 1

    rules.sort(key=lambda rule: rule["severity"] != "critical")
    table = HEAD + "".join(row(rule, anchors[rule["alert"]]) for rule in rules)
    page = DOCS / "Reference/Metrics.md"
    text = page.read_text(encoding="utf-8")
    if "--write" in sys.argv:
        text = re.sub(re.escape(HEAD) + r"(\|.*\n)*", lambda _: table, text)
        page.write_text(text, encoding="utf-8")
    if table + "\n" not in text:
        print("Docs/Reference/Metrics.md:1: the table of alerts differs from the rules; run .ci/alerts.py --write")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
