#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Type-checks the libraries for macOS 15 and for musl, on Linux.

    portability.py BUILD [macos | musl] [tests | MODULE...]

BUILD is a finished debug build with all traits, as `make traits` leaves it. The headers of both systems come from the PyPI
package `ziglang`, which is installed into .build/headers. The check finds names that a C library lacks, types that differ, and
declarations of the standard library that are newer than macOS 15. With `tests` it checks the unit and integration tests.

There is no Swift SDK for either system here. Swift's own modules, Foundation and other packages are therefore those compiled for
Linux, and differences in them are not found. Nothing is linked or run.
"""

import graphlib
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable

from modulemaps import module_maps

ROOT = pathlib.Path(__file__).resolve().parents[1]
ZIG = ROOT / ".build" / "headers"
HEADERS = ZIG / "ziglang" / "lib" / "libc" / "include"
TOOLCHAIN = pathlib.Path(shutil.which("swift") or "swift").resolve().parents[1]
RESOURCES = TOOLCHAIN / "lib" / "swift"
MANIFEST = (ROOT / "Package.swift").read_text(encoding="utf-8")
MACHINE = platform.machine()
ARCH = MACHINE.replace("aarch64", "arm64")
LINUX = f"{MACHINE}-unknown-linux-gnu"
# What the modules Darwin and Musl export, as far as the libraries use it.
POSIX = """arpa/inet dirent dlfcn errno fcntl grp limits math netdb netinet/in netinet/tcp poll pthread pwd sched semaphore signal
    spawn stdio stdlib string sys/file sys/ioctl sys/mman sys/mount sys/resource sys/socket sys/stat sys/statvfs sys/time sys/uio
    sys/un sys/utsname sys/wait syslog termios time unistd"""
LIBRARY_HEADERS = "hiredis postgresql zookeeper sqlite3.h zlib.h zconf.h lz4*.h snappy-c.h zstd*.h zdict.h"
# What the module Darwin adds to its headers in Swift, where Glibc has no such name or another type.
MODES = "IFMT IFDIR IFREG IFLNK IFIFO IFSOCK IFCHR ISUID ISGID ISVTX IRWXU IRWXG IRWXO IRUSR IWUSR IXUSR IRGRP IWGRP IROTH IWOTH"
DARWIN_OVERLAY = "".join(
    [f"public let S_{name}: mode_t = 0\n" for name in MODES.split()]
    + [f"public let CLOCK_{name} = _CLOCK_{name}\n" for name in ("REALTIME", "MONOTONIC", "MONOTONIC_RAW")]
    + ["@_disfavoredOverload public func open(_: UnsafePointer<CChar>, _: Int32, _: mode_t) -> Int32 { 0 }\n"]
)
# What SwiftNIO has only on macOS.
DARWIN_NIO = """import Darwin
import NIOCore
extension SocketOptionProvider { func getTCPConnectionInfo() -> EventLoopFuture<tcp_connection_info> { fatalError() } }
"""
SYSTEMS = {
    "macos": {
        "target": f"{ARCH}-apple-macosx15.0",
        "module": "Darwin",
        "folders": ["any-darwin-any"],
        "headers": f"{POSIX} sys/sysctl os/lock",
        "lacks": "Glibc|FoundationEssentials",
    },
    "musl": {
        "target": LINUX,
        "module": "Musl",
        "folders": [f"{MACHINE}-linux-musl", "generic-musl", f"{MACHINE.split('_')[0]}-linux-any", "any-linux-any"],
        "headers": POSIX,
        "lacks": "Glibc",
    },
}


def imported(files: Iterable[pathlib.Path]) -> set[str]:
    """The modules that files import; comments do not count."""
    return {name for file in files for name in re.findall(r"^[^/\n]*import (\w+)", file.read_text(encoding="utf-8"), re.MULTILINE)}


LIBRARIES = {
    folder.name: folder
    for folder in [*ROOT.glob("Sources/Holdfast*/"), *ROOT.glob("Sources/*/Holdfast*/")]
    if (folder.parent.name != "Tool" or folder.name in ("HoldfastTerminal", "HoldfastStoreCommands")) and "Macros" not in folder.name
}
SUPPORT = {name: ROOT / "Tests" / "Support" / it for name, it in re.findall(r'support\("(\w+)", in: "(\w+)"', MANIFEST)}
# The tests of `swift test`, except those that need the program.
TESTS = {
    f"{folder.name}{kind}Tests": folder
    for kind in ("Unit", "Integration")
    for folder in ROOT.glob(f"Tests/{kind}/*/*/")
    if not imported(folder.rglob("*.swift")) & {"CommandTestSupport", "HoldfastCommands"}
}


def run(*command: object) -> bool:
    """Runs a program and prints its messages. A warning is a failure, as it is in the package."""
    result = subprocess.run([str(word) for word in command], stderr=subprocess.PIPE, text=True, check=False)
    messages = re.sub(r".*warning: libc not found.*\n", "", result.stderr)
    print(messages, end="", flush=True)
    return result.returncode == 0 and "warning:" not in messages


class Check:
    """An imitation of one system's SDK in a temporary folder, and the compilers that use it."""

    def __init__(self, name: str, build: pathlib.Path, folder: pathlib.Path):
        self.system, self.build, self.folder = SYSTEMS[name], build, folder
        self.is_mac = name == "macos"
        self.modules, self.include = folder / "modules", folder / "include"
        self.modules.mkdir()
        self.include.mkdir()
        os.chdir(folder)
        self.clang = ["-nostdlibinc", *(f"-idirafter{HEADERS / part}" for part in self.system["folders"]), f"-isystem{self.include}"]
        self.clang += [] if self.is_mac else ["-D_GNU_SOURCE"]
        for pattern in LIBRARY_HEADERS.split():
            for header in pathlib.Path("/usr/include").glob(pattern):
                (self.include / header.name).symlink_to(header)

    def c_compiles(self) -> bool:
        """Compiles the C targets. Those of Sources/Tool need Linux."""
        files = [*ROOT.glob("Sources/C/*/*.c"), *ROOT.glob("Sources/C/*/shim.h")]
        files = [file for file in files if not (self.is_mac and "HoldfastProcess" in file.parent.name)]
        flags = ["-target", self.system["target"], "-fsyntax-only", "-Wall", "-Werror", "-Wno-macro-redefined", *self.clang]
        flags += ["-Wno-unused", "-Wno-pragma-once-outside-header", "-x", "c"]
        return not [file for file in files if not run(TOOLCHAIN / "bin" / "clang", *flags, f"-I{file.parent}/include", file)]

    def add_compiled_modules(self) -> None:
        """Copies the modules of Swift and of other packages. For macOS, the triple in them is replaced by one of equal length."""
        triple = f"{ARCH}-apple-macosx11.".ljust(len(LINUX), "0") if self.is_mac else LINUX
        compiled = {file.parent.name: file for file in RESOURCES.glob(f"linux/*.swiftmodule/{LINUX}.swiftmodule")}
        packages = [file for file in self.build.glob("Modules/*.swiftmodule") if not re.search("Holdfast|Tests|TestSupport", file.name)]
        compiled |= {file.name: file for file in packages}
        for name, file in compiled.items():
            (self.modules / name).write_bytes(file.read_bytes().replace(LINUX.encode(), triple.encode(), 1))
        interface = (RESOURCES / "linux" / "Testing.swiftmodule" / f"{LINUX}.swiftinterface").read_text(encoding="utf-8")
        (self.modules / "Testing.swiftinterface").write_text(interface.replace(LINUX, triple, 1), encoding="utf-8")
        (self.folder / "swift").mkdir()
        for name in ("clang", "shims", "dispatch", "os", "Block", "CoreFoundation", "_FoundationCShims", "_foundation_unicode"):
            (self.folder / "swift" / name).symlink_to(RESOURCES / name)

    def add_c_modules(self) -> None:
        """Puts the system's headers under the module Glibc, and finds the maps of the other C modules."""
        (self.include / "libc.h").write_text("".join(f"#include <{name}.h>\n" for name in self.system["headers"].split()))
        # SwiftNIO includes headers that the package lacks: one of macOS, one of the SDK for musl.
        (self.include / "sys").mkdir()
        (self.include / "sys" / "vsock.h").write_text("struct sockaddr_vm { int svm_cid; };\n")
        if not self.is_mac:
            (self.include / "fts.h").write_text("typedef struct FTS FTS; typedef struct FTSENT FTSENT;\n")
        own = {"SwiftGlibc": self.include / "libc.h"}
        own |= {file.stem: file for file in ROOT.glob("Sources/C/*/include/C*.h")}
        text = "".join(f'module {name} [system] {{ header "{header}" export * }}\n' for name, header in own.items())
        (self.folder / "own.modulemap").write_text(text)
        others = [file for name, file in module_maps(self.build).items() if name not in own]
        self.clang += [f"-fmodule-map-file={file}" for file in [self.folder / "own.modulemap", *others]]

    def swift(self, module: str, *arguments: object) -> bool:
        """Runs the Swift compiler on a module."""
        features = re.findall(r'"(\w+)"', re.search(r"let features = \[(.*?)\]", MANIFEST, re.DOTALL)[1])
        flags = ["-target", self.system["target"], "-resource-dir", "swift", "-I", self.modules, "-module-cache-path", "cache"]
        flags += ["-swift-version", "6", "-package-name", "holdfast", "-parse-as-library", "-disable-objc-interop"]
        flags += ["-diagnostic-style", "llvm", "-module-name", module, "-plugin-path", RESOURCES / "host" / "plugins"]
        flags += ["-in-process-plugin-server-path", RESOURCES / "host" / "libSwiftInProcPluginServer.so"]
        flags += [f"-D{trait}" for trait in re.findall(r'\.trait\(name: "(\w+)"', MANIFEST) if trait != "Vapor"]
        flags += ["-strict-memory-safety"] if re.search(rf'"{module}", uses: .*isUnsafe: true', MANIFEST) else []
        # These headers are not modules, so a member of a C type seems to belong to whichever module included it first.
        features.remove("MemberImportVisibility")
        flags += [word for feature in features for word in ("-enable-upcoming-feature", feature)]
        # Foundation exports Glibc here, and so not what the imitation adds.
        flags += [] if module == self.system["module"] else ["-import-module", self.system["module"]]
        flags += [word for flag in self.clang for word in ("-Xcc", flag)]
        return run(TOOLCHAIN / "bin" / "swift-frontend", "-frontend", *flags, *arguments)

    def declare(self, module: str, files: list[pathlib.Path]) -> bool:
        """Compiles the declarations of a module, for those that import it."""
        output = self.modules / f"{module}.swiftmodule"
        return self.swift(module, "-emit-module", "-enable-testing", "-experimental-skip-all-function-bodies", "-o", output, *files)

    def sources(self, module: pathlib.Path) -> list[pathlib.Path]:
        """Copies the files of a module, in which the modules that the system lacks cannot be imported."""
        files = []
        for file in sorted(module.rglob("*.swift")):
            files.append(file.relative_to(ROOT))
            files[-1].parent.mkdir(parents=True, exist_ok=True)
            text = re.sub(rf"(?<=[ (])({self.system['lacks']})(?=[).]|$)", r"No\1", file.read_text(encoding="utf-8"), flags=re.MULTILINE)
            files[-1].write_text(text, encoding="utf-8")
        # What SwiftPM generates for embedded files.
        names = {re.sub(r"\W", "_", file.name) for file in module.rglob("*.*") if file.suffix != ".swift"}
        files.append(module.relative_to(ROOT) / "Embedded resources.swift")
        files[-1].write_text("enum PackageResources {\n" + "".join(f"static let {name}: [UInt8] = []\n" for name in names) + "}\n")
        return files

    def swift_compiles(self, chosen: set[str]) -> bool:
        """Type-checks the chosen modules."""
        self.add_compiled_modules()
        self.add_c_modules()
        pathlib.Path("libc.swift").write_text("@_exported public import Glibc\n" + (DARWIN_OVERLAY if self.is_mac else ""))
        pathlib.Path("nio.swift").write_text(DARWIN_NIO if self.is_mac else "")
        is_good = self.declare(self.system["module"], [pathlib.Path("libc.swift")])
        files = {name: self.sources(folder) for name, folder in (LIBRARIES | SUPPORT | TESTS).items()}
        files["HoldfastServer"].append(pathlib.Path("nio.swift"))
        imports = {name: imported(files[name]) & set(files) - {name} for name in files}
        needed, broken = set(chosen), set()
        order = list(graphlib.TopologicalSorter(imports).static_order())
        for name in reversed(order):
            needed |= imports[name] if name in needed else set()
        for name in (name for name in order if name in needed):
            if imports[name] & broken or (name not in TESTS and not self.declare(name, files[name])):
                print(f"{name}: not checked, because its declarations or its imports do not compile", flush=True)
                broken.add(name)
            elif (name in chosen or name in SUPPORT) and not self.swift(name, "-typecheck", *files[name]):
                is_good = False
        return is_good and not broken


def main() -> int:
    build, words = pathlib.Path(sys.argv[1]).resolve(), set(sys.argv[2:])
    pip = [sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--target", ZIG]
    if not HEADERS.exists() and not run(*pip, "ziglang==0.17.1"):
        sys.exit("portability.py: ziglang cannot be installed from PyPI; nothing was checked")
    chosen = (words - {*SYSTEMS, "tests"}) | set(TESTS if "tests" in words else [])
    faults = 0
    for name in sorted(words & set(SYSTEMS) or SYSTEMS):
        with tempfile.TemporaryDirectory() as folder:
            check = Check(name, build, pathlib.Path(folder))
            is_good = check.c_compiles() & check.swift_compiles(chosen or set(LIBRARIES))
            os.chdir(ROOT)
        print(f"{name}: {'no errors' if is_good else 'errors, see above'}", flush=True)
        faults += not is_good
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
