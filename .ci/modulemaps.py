# SPDX-License-Identifier: Apache-2.0
"""The maps of the C modules, which a tool needs to load the compiled Swift modules of a debug build."""

import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[1]


def module_maps(build: pathlib.Path) -> dict[str, pathlib.Path]:
    """The map of each module by its name. BUILD is a folder such as .build/debug."""
    checkouts = build.resolve().parents[1] / "checkouts"
    maps = [
        *build.glob("*.build/module.modulemap"),
        *ROOT.glob("Sources/C/*/module.modulemap"),
        *checkouts.glob("*/Sources/*/include/module.modulemap"),
        *checkouts.glob("*/Sources/*/module.modulemap"),
    ]
    # A module that is built for tools too, or whose sources have a map, is named once.
    return {re.search(r"module (\w+)", file.read_text(encoding="utf-8"))[1]: file for file in reversed(maps)}


def module_map_flags(build: pathlib.Path) -> list[str]:
    """The arguments that give all maps to a Swift tool."""
    return [flag for file in module_maps(build).values() for flag in ("-Xcc", f"-fmodule-map-file={file}")]
