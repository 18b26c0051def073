// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastKit
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// What people type, or what an empty variable leaves of it.
@Suite
struct MistypedTests {
    @Test
    func `an option with an empty value does not take the next argument for it`() {
        let arguments = EmptyValues.separated(["run", "--label=", "a", "--wait=1s", "b=", "--", "env", "--x="])
        #expect(arguments == ["run", "--label", "", "a", "--wait=1s", "b=", "--", "env", "--x="])
    }

    @Test
    func `two names that differ by a space at the end look different`() {
        #expect(TerminalText.escaped("a b ") == #"a b\u{20}"#)
        #expect(TerminalText.unescaped(TerminalText.escaped(" a ")) == " a ")
    }

    @Test
    func `a command of another tool leads to ours`() {
        #expect(UnknownCommand.hint(for: "unlock") == "use holdfast revoke")
        #expect(UnknownCommand.hint(for: "nightly") == "see holdfast --help")
        for word in ["run", "ls", "cache", "help", "--version"] { #expect(UnknownCommand.hint(for: word) == nil) }
    }

    @Test
    func `a file of variables is not searched for the database of another program`() throws {
        let directory = try TestDirectory()
        let file = directory.fresh("env")
        func url(_ text: String) throws -> String {
            try SecretFile.write(text, to: file)
            return try SecretFile.url(of: file)
        }
        #expect(try url("A=1\nHOLDFAST_STORE = redis://h/6\n") == "redis://h/6")
        for text in ["CACHE_URL=redis://h/5\nHOLDFAST_STOR=redis://h/6\n", "redis://h/1\nredis://h/2\n"] {
            let failure = #expect(throws: CommandFailure.self) { try url(text) }
            #expect(failure?.message?.contains("HOLDFAST_STORE=URL") == true)
        }
    }

    @Test(arguments: [
        ("127.0.0.1:6379", "no scheme"), ("localhost:6379", "no scheme"), ("", "empty"),
        ("redis://a redis://b", "space"),
        ("canary:secret", "unknown"),
    ])
    func `a URL that is none is told what it lacks`(text: String, cause: String) {
        let problem = #expect(throws: StoreURL.Problem.self) { try StoreURL(text) }
        #expect(problem?.description.contains(cause) == true)
    }

    @Test
    func `the name of a Redis store tells stores apart that share no locks`() throws {
        let names = try ["redis://u:p@h", "redis://h/5", "redis://h?prefix=x:"].map { try StoreURL($0).description }
        #expect(names == ["redis://h", "redis://h/5", "redis://h?prefix=x:"])
    }

    @Test(arguments: [
        ("cd", "sh -c 'cd'"), ("echo hi | wc", "sh -c 'echo hi | wc'"), ("FOO=1", "env FOO=1 COMMAND"),
    ])
    func `a command that only a shell knows is told how to run`(command: String, advice: String) {
        let problem = StartProblem(command: command, error: ENOENT, file: nil, searchPath: "/bin")
        #expect(problem.text.hasSuffix(advice))
    }
}
