// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import Testing

@Suite
struct TokensTests {
    private let directory: TestDirectory
    private let file: String

    init() throws {
        self.directory = try TestDirectory()
        self.file = "\(self.directory.path)/access.json"
    }

    private func tokens(_ arguments: String...) async throws -> HoldfastProcess.Result {
        try await HoldfastProcess.run(["tokens"] + arguments + ["--file", self.file], in: self.directory)
    }

    @Test
    func `a client gets a token, another one, and none`() async throws {
        let first = try await self.tokens("new", "ci", "--role", "locker", "--locks", "ci/*", "--from", "10.0.0.0/8")
        #expect(first.status == 0 && first.errors.isEmpty)
        #expect(first.output.wholeMatch(of: /hf_ci_[0-9a-z]{32}\n/) != nil)
        let second = try await self.tokens("rotate", "ci", "--keep", "1h")
        #expect(second.status == 0 && second.output != first.output)
        let list = try await self.tokens("list")
        #expect(list.output.contains(/\nci +locker +ci\/\* +- +10\.0\.0\.0\/8 +token\n/))
        let json = try await self.tokens("list", "--format", "jsonl")
        #expect(json.output.hasPrefix("{\"name\":\"ci\",\"rules\":[{\"role\":\"locker\",\"locks\":[\"ci/*\"]"))
        #expect(try await self.tokens("revoke", "ci").status == 0)
        #expect(try await !self.tokens("list").output.contains("ci"))
    }

    @Test
    func `a mistake changes nothing and names the next step`() async throws {
        let none = try await self.tokens("list")
        #expect(none.status == ExitStatus.configuration && none.errors.contains("holdfast tokens new"))
        _ = try await self.tokens("new", "ci", "--role", "viewer")
        let text = TestDirectory.text(of: self.file)
        for (arguments, status, hint) in [
            (["new", "ci", "--role", "viewer"], ExitStatus.configuration, "tokens rotate ci"),
            (["new", "a", "--role", "root"], ExitStatus.usage, "viewer, reader"),
            (["new", "a", "--role", "viewer", "--from", "10.0.0.1/8"], ExitStatus.usage, "10.0.0.0/8"),
            (["new", "a", "--role", "scraper", "--locks", "a"], ExitStatus.configuration, "whole server"),
            (["revoke", "cd"], ExitStatus.configuration, "only: ci"),
        ] {
            let result = try await HoldfastProcess.run(
                ["tokens"] + arguments + ["--file", self.file],
                in: self.directory
            )
            #expect(result.status == status && result.output.isEmpty && result.errors.contains(hint), "\(result)")
        }
        #expect(TestDirectory.text(of: self.file) == text)
    }
}
