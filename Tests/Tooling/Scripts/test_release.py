# SPDX-License-Identifier: Apache-2.0
"""Tests `make release` in a small repository with this Makefile and these scripts, and stand-ins for the Swift tools."""

import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
VERSION = "Sources/Base/HoldfastCore/Release.swift"
SWIFT = """#!/bin/sh
[ "$1" != test ] || { eval "${DURING_TESTS:-}"; exit; }
[ "$1" != build ] || eval "${DURING_BUILD:-}"
"""
DATABASE = '#!/bin/sh\nshift\nexec "$@"\n'
VAPOR = "Sources/Integrations/HoldfastVapor/Sessions.swift"
WEB = "Sources/Integrations/HoldfastWeb/Idempotency.swift"
HINT = "HOLDFAST_GIT_URL is the git address of the repository.\n"
MANIFEST = '.package(url: "HOLDFAST_GIT_URL", branch: "main", traits: []),\n'


class ReleaseTests(unittest.TestCase):
    def setUp(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in {"swift": SWIFT, "pg_virtualenv": DATABASE}.items():
            (folder / name).write_text(text)
            (folder / name).chmod(0o755)
        # Nothing of the caller's git or make may reach the repository of the test.
        self.environment = {"PATH": f"{folder}:{os.environ['PATH']}", "HOME": str(folder), "GIT_CONFIG_NOSYSTEM": "1"}
        (folder / ".gitconfig").write_text("[user]\nname = test\nemail = test@example.org\n")
        self.clone = folder / "clone"
        (self.clone / ".ci").mkdir(parents=True)
        (self.clone / "Tests").mkdir()
        for path in ("Makefile", "Tests/checks.mk", ".gitignore", ".ci/release.py", ".ci/quietly"):
            shutil.copy(ROOT / path, self.clone / path)
        shutil.copy(ROOT / ".ci/vapor", self.clone / ".ci/vapor")
        shutil.copy("/bin/true", self.clone / ".ci/bootstrap")
        self.shell("git init -q && git init -q --bare ../origin && git remote add origin ../origin")
        self.commit({
            VERSION: 'package static let version = "1.10.0"\n',
            VAPOR: "",
            WEB: "",
            "CHANGELOG.md": "# Changelog\n\n## 1.10.0\n\nLeases.\n\n## 1.9.0\n\nholdfast_1.9.0_amd64.deb\n",
            "README.md": HINT + MANIFEST + '`from: "1.10.0"`\nholdfast_1.10.0_amd64.deb\n',
        })
        self.shell("make vapor")

    def shell(self, line, succeeds=True):
        result = subprocess.run(
            line, shell=True, cwd=self.clone, env=self.environment, capture_output=True, text=True, check=False
        )
        self.assertEqual(result.returncode == 0, succeeds, result.stdout + result.stderr)
        return result.stdout + result.stderr

    def commit(self, files):
        for path, text in files.items():
            (self.clone / path).parent.mkdir(parents=True, exist_ok=True)
            (self.clone / path).write_text(text)
        self.shell("git add -A && git commit -q -m change")

    def refuses(self, message):
        tags = self.shell("git tag")
        self.assertIn(message, self.shell("make release", succeeds=False))
        self.assertEqual(self.shell("git tag"), tags)

    def test_makes_an_annotated_tag_once_and_pushes_nothing(self):
        self.shell("make -n release")
        self.assertEqual(self.shell("git tag"), "")
        self.assertIn("git push origin 1.10.0", self.shell("make release"))
        self.assertEqual(self.shell("git describe --exact-match"), "1.10.0\n")
        self.assertEqual(self.shell("git ls-remote origin"), "")
        self.refuses("the tag 1.10.0 exists already")

    def test_refuses_sources_that_have_not_passed_with_vapor(self):
        for path in (VAPOR, WEB, WEB + ".new"):
            self.commit({path: "// changed\n"})
            self.refuses("have not passed `make vapor`")
            self.shell("make vapor")
        self.commit({"NOTICE": "Other files need no further run.\n"})
        self.shell("make release")

    def test_a_run_with_vapor_counts_only_if_it_passes_with_unchanged_sources(self):
        for suite in ("HoldfastVaporTests", "VaporShopTests"):
            self.shell(f"DURING_TESTS='case $* in *{suite}*) false; esac' make vapor", succeeds=False)
            self.refuses("have not passed `make vapor`")
        self.shell(f"DURING_TESTS='echo >>{WEB}' make vapor && git commit -qam change")
        self.refuses("have not passed `make vapor`")

    def test_refuses_what_is_not_committed(self):
        self.shell("touch new.swift")
        self.refuses("new.swift is not committed")
        self.shell("rm new.swift && echo >>README.md")
        self.refuses("README.md is not committed")

    def test_refuses_a_version_that_is_not_three_numbers(self):
        self.commit({VERSION: 'package static let version = "1.10"\n'})
        self.refuses("has no version of three numbers")

    def test_needs_the_newest_section_of_the_changelog(self):
        for text, message in {
            "## 1.9.0\nLocks.\n": "say under '## 1.10.0'",
            "## 1.10.0\n\n## 1.9.0\nLocks.\n": "say under '## 1.10.0'",
            "## 1.11.0\nMore.\n## 1.10.0\nLeases.\n": "'## 1.11.0' stands above",
            "## 1.10.0\nLeases.\n## 2.0.0\nMore.\n": "1.10.0 is not the newest",
        }.items():
            self.commit({"CHANGELOG.md": text})
            self.refuses(message)

    def test_only_the_lint_accepts_unreleased_changes(self):
        self.commit({"CHANGELOG.md": "## Unreleased\nMore.\n## 1.10.0\nLeases.\n"})
        self.shell(".ci/release.py")
        self.refuses("'## Unreleased' stands above")

    def test_refuses_docs_that_name_a_tag_another_version_or_no_address(self):
        for text, message in {
            HINT + '.package(\n    url: "HOLDFAST_GIT_URL",\n    from: "1.9.0"\n)': "Docs/Page.md:2: write url:",
            HINT + '.package(url: "HOLDFAST_GIT_URL", from: "1.10.0")': "Docs/Page.md:2: write url:",
            HINT + MANIFEST + '`from: "1.9.0"`': 'Docs/Page.md:3: write from: "1.10.0"',
            HINT + '.package(url: "https://example.org/holdfast.git", branch: "main")': "Docs/Page.md:2: write url:",
            MANIFEST: "Docs/Page.md:1: say that HOLDFAST_GIT_URL",
            "./holdfast_1.9.0_amd64.deb": "Docs/Page.md:1: write holdfast_1.10.0_",
        }.items():
            self.commit({"Docs/Page.md": text})
            self.assertIn(message, self.shell(".ci/release.py", succeeds=False))
        self.refuses("Docs/Page.md:1:")

    def test_refuses_a_failed_build_and_changes_during_it(self):
        for line, message in {
            "false": "this commit does not compile",
            "git commit -q --allow-empty -m other": "HEAD has changed",
            "touch new.swift": "new.swift is not committed",
        }.items():
            self.environment["DURING_BUILD"] = line
            self.refuses(message)


if __name__ == "__main__":
    unittest.main()
