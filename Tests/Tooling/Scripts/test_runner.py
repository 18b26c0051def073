# SPDX-License-Identifier: Apache-2.0
"""Tests what `make test` compiles and prints."""

import pathlib
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
# Two tests log a line each, and a third line belongs to no test.
PASSING = """
printf '"a good one"\\tlock lost\\n"a bad one"\\tstore failed\\n' >>"$HOLDFAST_TEST_OUTPUT"
echo '◇ Test "a good one" started.'
echo Terminated >&2
echo '✔ Test "a good one" passed after 0.1 seconds.'
"""


class OutputTests(unittest.TestCase):
    def quietly(self, script, action="test"):
        swift = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "swift")
        swift.write_text(f"#!/bin/sh\n{script}", encoding="utf-8")
        swift.chmod(0o755)
        return subprocess.run([ROOT / ".ci/quietly", swift, action], capture_output=True, encoding="utf-8", check=False)

    def test_a_passing_run_prints_only_its_summary(self):
        result = self.quietly(PASSING + "echo '✔ Test run with 2 tests passed after 1 seconds.'")
        self.assertEqual((result.returncode, result.stdout), (0, "✔ Test run with 2 tests passed after 1 seconds.\n"))

    def test_a_failure_shows_its_issue_and_only_its_own_log(self):
        for cases in ("", " with 3 test cases"):
            issue = '✘ Test "a bad one" recorded an issue at A.swift:1:1: Expectation failed\n↳ a comment\nits second line\n'
            end = f'✘ Test "a bad one"{cases} failed after 0.1 seconds with 1 issue.\n'
            result = self.quietly(f"{PASSING}printf '{issue}{end}'; exit 3")
            self.assertEqual(result.returncode, 3)
            self.assertEqual(result.stdout, f"{issue}{end}    store failed\noutput of unfinished tests and of no particular test:\n    Terminated\n")

    def test_a_crash_is_shown(self):
        result = self.quietly(PASSING + "echo '◇ Test case passing 1 argument'; echo 'Fatal error: index out of range' >&2; exit 1")
        self.assertIn("Fatal error: index out of range", result.stdout)
        self.assertIn('"a bad one": store failed', result.stdout)
        self.assertNotIn("lock lost", result.stdout)

    def test_a_skipped_test_is_shown(self):
        self.assertEqual(self.quietly("echo '➜ Test a() skipped.'").stdout, "➜ Test a() skipped.\n")

    def test_a_build_shows_its_errors(self):
        result = self.quietly("echo '[1/2] Compiling A'; echo 'A.swift:1:1: error: no'; exit 1", action="build")
        self.assertEqual((result.returncode, result.stdout), (1, "A.swift:1:1: error: no\n"))


class SubjectTests(unittest.TestCase):
    def modules(self, pattern, kinds="unit,integration"):
        return subprocess.check_output([ROOT / ".ci/subjects.py", pattern, kinds], text=True).strip()

    def test_names_choose_their_modules(self):
        for pattern in ("LockTableTests", r"^CoreUnitTests\.", "CoreUnitTests.LockTableTests/"):
            self.assertEqual(self.modules(pattern), "CoreUnitTests", pattern)
        self.assertEqual(self.modules("LockTableTests|EngineModelTests"), "CoreUnitTests,EngineUnitTests")

    def test_argument_labels_count(self):
        self.assertIn("EngineUnitTests", self.modules("seed"))

    def test_only_the_given_kinds_are_chosen(self):
        self.assertEqual(self.modules("RedisStoreContractTests"), "StoresIntegrationTests")
        self.assertEqual(self.modules("RedisStoreContractTests", kinds="unit"), "")

    def test_other_filters_compile_everything(self):
        for pattern in ("", "Lock.*Tests", "(?i)locktable", r"\w+Tests", "NoSuchSuite"):
            self.assertEqual(self.modules(pattern), "", pattern)


if __name__ == "__main__":
    unittest.main()
