# SPDX-License-Identifier: Apache-2.0
"""Prints what the fault tests measured as a table.

Usage: report.py REPORT

REPORT has a line for each measured time: row, module, test, what was measured, bar, median and worst in ms, tries and
verdict, separated by tabs (Tests/Support/Common/FaultRow.swift). Exits with 1 when a verdict is not "kept".
"""

import re
import sys
from pathlib import Path

# The order of the chapters: holders, Redis, PostgreSQL, ZooKeeper, network, cache, deadlocks.
CHAPTERS = "HRPZNCDS"
SEVERITY = ["kept", "slow", "broken"]
# The name of a test can end with the issues of other projects that suggested it, such as "(redisson 1104, kazoo PR#760)".
ISSUES = re.compile(r" \((?:[A-Za-z-]+(?: PR)?[ #-]\d+(?:, )?)+\)$")


def order(row):
    match = re.match(r"([A-Z]+)(\d+)", row)
    return (CHAPTERS.find(match[1]), int(match[2])) if match else (len(CHAPTERS), 0)


def read(path):
    """The measurements, those of one test and one bar joined: the middle median, the worst of all."""
    joined = {}
    for line in Path(path).read_text(encoding="utf-8").splitlines():
        row, _, test, what, bar, median, worst, tries, verdict = line.split("\t")
        key = (row, ISSUES.sub("", test), what, bar)
        entry = joined.setdefault(key, {"medians": [], "worst": 0.0, "tries": 1, "verdict": "kept"})
        if median:
            entry["medians"].append(float(median))
            entry["worst"] = max(entry["worst"], float(worst))
        entry["tries"] = max(entry["tries"], int(tries))
        entry["verdict"] = max(entry["verdict"], verdict, key=SEVERITY.index)
    return sorted(joined.items(), key=lambda item: (order(item[0][0]), item[0][1:]))


def duration(milliseconds):
    """Three digits at most, in the unit that fits."""
    if milliseconds < 1000:
        return f"{milliseconds:.1f} ms" if milliseconds < 10 else f"{milliseconds:.0f} ms"
    return f"{milliseconds / 1000:.2f} s" if milliseconds < 10_000 else f"{milliseconds / 1000:.1f} s"


def table(measurements):
    cells = [("row", "what", "bar", "median", "worst", "verdict")]
    for (row, test, what, bar), entry in measurements:
        name = f"{test}: {what}" if what else test
        times = ("no violation", "", "")
        if entry["medians"]:
            medians = sorted(entry["medians"])
            times = (duration(float(bar)), duration(medians[len(medians) // 2]), duration(entry["worst"]))
        verdict = entry["verdict"] + (f" (try {entry['tries']})" if entry["tries"] > 1 else "")
        cells.append((row, name, *times, verdict))
    return cells


def main(arguments):
    cells = table(read(arguments[0]))
    widths = [min(90, max(len(line[column]) for line in cells)) for column in range(len(cells[0]))]
    for line in cells:
        print("  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip())
    return any(not line[5].startswith("kept") for line in cells[1:])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
