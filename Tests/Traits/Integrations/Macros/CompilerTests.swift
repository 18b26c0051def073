// SPDX-License-Identifier: Apache-2.0

#if Macros
import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The compiler")
struct CompilerTests {
    /// Macros that are declared like those of HoldfastMacros but need no other module, and functions that use them.
    private static let source = """
        @attached(body) @attached(peer, names: suffixed(WhileLocked))
        macro Locked(_ name: String) = #externalMacro(module: "HoldfastMacrosPlugin", type: "LockedMacro")

        @attached(body) @attached(peer, names: suffixed(Key), suffixed(WithoutCache))
        macro Cached(_ key: String, in cache: String) = #externalMacro(module: "HoldfastMacrosPlugin", type: "CachedMacro")

        @Locked("stock/{shlf}")
        func take(from shelf: String) async throws {}

        @Locked("a") @Cached("a", in: "b")
        func lockFirst() async throws -> Int { 1 }

        @Cached("a", in: "b") @Locked("a")
        func cacheFirst() async throws -> Int { 1 }
        """

    @Test("The compiler reports the errors of all macros, including one whose body it ignores")
    func errors() async throws {
        let output = try await self.compile(Self.source)
        // The compiler reports the position of the string, not of the placeholder in it.
        #expect(output.contains("7:10: error: 'take(from:)' has no parameter 'shlf'; it has 'shelf'"))
        #expect(output.contains("10:1: error: @Locked and @Cached cannot be attached to the same function"))
        #expect(output.contains("13:1: error: @Cached and @Locked cannot be attached to the same function"))
    }

    /// Type-checks a source text with the plugin of this build, and returns the output of the compiler.
    private func compile(_ source: String) async throws -> String {
        let folder = FileManager.default.temporaryDirectory.appending(path: "holdfast-macros-\(UUID())")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let file = folder.appending(path: "Uses.swift")
        let output = folder.appending(path: "output")
        try Data(source.utf8).write(to: file)
        try Data().write(to: output)

        let products = try #require(Bundle.main.executableURL).resolvingSymlinksInPath().deletingLastPathComponent()
        let plugin = products.appending(path: "HoldfastMacrosPlugin-tool").path()
        let compiler = Process()
        compiler.executableURL = URL(filePath: try #require(ChildProcess.find("swiftc")))
        compiler.arguments = [
            "-typecheck", "-parse-as-library", "-diagnostic-style", "llvm", "-load-plugin-executable",
            "\(plugin)#HoldfastMacrosPlugin", file.path(),
        ]
        compiler.standardOutput = FileHandle.nullDevice
        compiler.standardError = try FileHandle(forWritingTo: output)
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            compiler.terminationHandler = { _ in continuation.resume() }
            do { try compiler.run() } catch { continuation.resume(throwing: error) }
        }
        return try String(contentsOf: output, encoding: .utf8)
    }
}
#endif
