// SPDX-License-Identifier: Apache-2.0

import HoldfastCommands
import HoldfastSystem
import Testing

/// The messages about commands that could not be started.
@Suite
struct CommandLineTests {
    private func cause(_ file: StartProblem.File?, _ error: Int32 = ENOENT, command: String = "./job") -> String {
        StartProblem(command: command, error: error, file: file, searchPath: "/usr/bin:/bin").text
    }

    private func script(_ text: String) -> StartProblem.File {
        StartProblem.File(path: "./job", start: Array(text.utf8))
    }

    @Test
    func `the message for a command that cannot run names the cause`() {
        #expect(self.cause(self.script("#!/bin/sh\r\necho\r\n")).contains("Windows line endings"))
        #expect(self.cause(self.script("#!/bin/sh\r\necho\r\n")).hasSuffix(#"run: sed -i 's/\r$//' ./job"#))
        #expect(
            self.cause(self.script("#! /usr/bin/python2 -u\n")).contains(
                "its interpreter, /usr/bin/python2, is missing"
            )
        )
        #expect(self.cause(self.script("\u{7F}ELF")).contains("loader"))
        #expect(self.cause(.init(path: "./job", isExecutable: false), EACCES).hasSuffix("run: chmod +x ./job"))
        #expect(self.cause(.init(path: "./job", isDirectory: true), EACCES).hasSuffix("it is a directory"))
        #expect(self.cause(nil).hasSuffix("No such file or directory"))
        #expect(self.cause(nil, command: "job").contains("$PATH (/usr/bin:/bin)"))
        #expect(self.cause(self.script("#!/bin/sh\n"), ENOMEM).hasSuffix("Cannot allocate memory"))
    }

    @Test(
        arguments: [
            ("run nightly df -h", "run nightly -- df -h"), ("run nightly ls -lh", "run nightly -- ls -lh"),
            ("run --wait 5s nightly python3 --version", "run --wait 5s nightly -- python3 --version"),
            ("run nightly tar -c nightly --help", "run nightly -- tar -c nightly --help"),
            ("run --help", nil), ("run nightly --help", nil), ("run --wait 5s nightly -h", nil), ("run nightly", nil),
            ("run -h nightly df", nil), ("run", nil),
            ("run nightly --lease 5s ./job", "run nightly --lease 5s -- ./job"),
            ("run --nonsense nightly df", nil),
        ] as [(String, String?)]
    )
    func `a missing -- is found, and --help of the command is not taken for that of run`(
        line: String,
        mended: String?
    ) {
        let words = line.split(separator: " ").map(String.init)
        #expect(ForgottenDashes.mended(words)?.joined(separator: " ") == mended)
    }
}
