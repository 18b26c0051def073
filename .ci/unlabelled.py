#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Lists functions whose calls are hard to read, because of unlabelled arguments or of too many.

unlabelled.py MOST FOLDER...: fails when more than MOST functions have more than one unlabelled argument, or one that is not released has
more than five arguments, which are a type that is missing. Operators do not count, nor does an unlabelled closure at the end of a call.
An initialiser may have more arguments if at most five have no default value: a plain record with many properties.
"""

import pathlib
import re
import sys

FUNCTION = re.compile(r"\b(?:func +([A-Za-z_]\w*)|(init[?]?)) *(?:<[^({]*>)? *\(")

MOST_ARGUMENTS = 5
# Public functions that programs already call, and those that mirror them.
# LockOptions and CacheServiceConfiguration are the types for new ones.
RELEASED = {
    "CacheService+Running.swift": {"withCacheService"},
    "DistributedSemaphore.swift": {"withPermit"},
    "HoldfastService+URL.swift": {"withHoldfast"},
    "LockOptions.swift": {"replacing"},
    "LockRequest.swift": {"init"},
    "LockService+MultiLock.swift": {"tryWithLocks", "withLocks"},
    "LockService+Scoped.swift": {"tryWithLock", "withLock"},
    "LockService.swift": {"acquire", "tryAcquire"},
    "Survey.swift": {"init"},
}


def arguments(text: str, start: int) -> list[str]:
    """The arguments that begin at an index, up to the bracket that ends them."""
    depth, parts, part = 0, [], ""
    for character in text[start:]:
        if character in "([{<":
            depth += 1
        elif character in ")]}>" and not part.endswith("-"):
            if depth == 0:
                break
            depth -= 1
        if character == "," and depth == 0:
            parts.append(part)
            part = ""
        else:
            part += character
    return [*parts, part]


def is_long(name: str, listed: list[str]) -> bool:
    """Whether a function has more arguments than a reader of a call can follow."""
    # Nobody writes the line of a call.
    written = [one for one in listed if one.strip() and "= #line" not in one]
    if name.startswith("init"):
        written = [one for one in written if " = " not in one]
    return len(written) > MOST_ARGUMENTS


def main() -> int:
    most = int(sys.argv[1])
    found = []
    long = []
    for folder in sys.argv[2:]:
        for file in sorted(pathlib.Path(folder).rglob("*.swift")):
            text = re.sub(r"//[^\n]*", "", file.read_text(encoding="utf-8"))
            for match in FUNCTION.finditer(text):
                listed = arguments(text, match.end())
                name = match[1] or match[2]
                place = f"{file}:{text.count(chr(10), 0, match.start()) + 1}: {name}"
                is_call = text[match.start() - 1] == "."
                if not is_call and name not in RELEASED.get(file.name, ()) and is_long(name, listed):
                    long.append(f"{place} has more than {MOST_ARGUMENTS} arguments: which type is missing?")
                # A closure at the end is written behind the call.
                if "->" in listed[-1]:
                    listed.pop()
                unlabelled = [one for one in listed if re.match(r"\s*(?:@\w+ +)*_ ", one)]
                if len(unlabelled) > 1:
                    found.append(place)
    if len(found) > most:
        print("\n".join(found))
        print(f"{len(found)} functions have more than one unlabelled argument, {most} may: label those of the new one")
        return 1
    if long:
        print("\n".join(long))
        return 1
    if len(found) < most:
        print(f"only {len(found)} functions have more than one unlabelled argument: lower the limit in .ci/house-rules")
    return 0


if __name__ == "__main__":
    sys.exit(main())
