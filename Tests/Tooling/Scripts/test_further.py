# SPDX-License-Identifier: Apache-2.0
"""Tests the script of `make check` in a small repository."""

import os
import pathlib
import re
import runpy
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
SCRIPT = ROOT / ".ci/further.py"


class CheckTests(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.call("git", "init", "--initial-branch=main")
        self.write("Makefile", "faults:\n\t@false\nchaos:\n\t@echo chaos has run\n")
        self.write("Sources/Locks/HoldfastZooKeeper/Old.swift")
        self.commit()
        self.call("git", "switch", "--create", "topic")

    def call(self, *command):
        variables = {"PATH": os.environ["PATH"]}
        return subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True, check=False)

    def write(self, path, text="text"):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    def commit(self):
        self.call("git", "add", ".")
        self.call("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--message=change")

    def chosen(self):
        return re.findall(r"^make (.*?) +#", self.call(SCRIPT, "main", "--list").stdout, re.MULTILINE)

    def test_docs_need_nothing(self):
        self.write("Docs/Stores/Redis.md")
        self.assertEqual(self.call(SCRIPT, "main").stdout, "the changes since main need only .ci/run\n")

    def test_committed_new_and_deleted_files_count(self):
        self.write("Sources/Server/HoldfastServer/Page/page.js")
        self.commit()
        self.write("Sources/Base/HoldfastCore/with space.swift", "final class Box: @unchecked Sendable {}")
        (self.folder / "Sources/Locks/HoldfastZooKeeper/Old.swift").unlink()
        self.assertEqual(self.chosen(), ["traits", "conformance", "faults ONLY=zookeeper", "chaos", "sanitize"])

    def test_a_failure_is_named_after_all_have_run(self):
        self.write("Sources/Locks/HoldfastZooKeeper/Old.swift", "changed")
        result = self.call(SCRIPT, "main")
        self.assertEqual(result.returncode, 1)
        self.assertIn("chaos has run", result.stdout)
        self.assertIn("these have failed: make faults ONLY=zookeeper\n", result.stderr)

    def test_an_unknown_base_is_an_error(self):
        self.assertIn("BASE=", self.call(SCRIPT, "missing").stderr)

    def test_each_rule_has_its_goal_and_matches_a_file(self):
        paths = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()
        for check, pattern in runpy.run_path(str(SCRIPT))["BY_PATH"].items():
            self.assertIn(f"\n{check.split()[0]}:", (ROOT / "Tests/checks.mk").read_text())
            self.assertTrue(any(re.search(pattern, path) for path in paths), check)


if __name__ == "__main__":
    unittest.main()
