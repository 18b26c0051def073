// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCodec
import Testing

/// Pickles that go from CPython to Swift and back.
@Suite("Pickles and the Python interpreter")
struct PythonInterpreterTests {
    private static let script = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "Partners/PicklePartner.py").path

    /// Python writes random values with all protocols, and compares them with what Swift has read and written again.
    @Test(arguments: 1...2)
    func valuesSurviveBothWays(_ seed: Int) async throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "pickles-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let (written, answered) = (folder.appending(path: "written"), folder.appending(path: "answered"))

        try await Self.python("write", "\(seed)", "100", written.path)
        var answer: [UInt8] = []
        var count = 0
        for pickle in try Self.pickles(in: written) {
            let value = try PickleReader().read(pickle)
            for version in [PickleProtocol.four, .two] {
                let bytes = try PickleWriter(version: version).write(value)
                answer += withUnsafeBytes(of: UInt32(bytes.count).littleEndian) { Array($0) } + bytes
            }
            count += 1
        }
        #expect(count == 100 * 6)
        try Data(answer).write(to: answered)
        try await Self.python("check", "\(seed)", "100", answered.path)
    }

    /// Runs the script.
    private static func python(_ arguments: String...) async throws {
        let process = Process()
        let errors = Pipe()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = ["python3", self.script] + arguments
        process.standardError = errors
        try await withCheckedThrowingContinuation { (ended: CheckedContinuation<Void, any Error>) in
            process.terminationHandler = { _ in ended.resume() }
            do { try process.run() } catch { ended.resume(throwing: error) }
        }
        let text = String(decoding: errors.fileHandleForReading.availableData, as: UTF8.self)
        #expect(process.terminationStatus == 0, "\(text)")
    }

    /// The pickles of a file, each of which follows its length.
    private static func pickles(in file: URL) throws -> [ArraySlice<UInt8>] {
        var rest = Array(try Data(contentsOf: file))[...]
        var pickles: [ArraySlice<UInt8>] = []
        while rest.count >= 4 {
            let length = rest.prefix(4).reversed().reduce(0) { $0 << 8 | Int($1) }
            pickles.append(rest.dropFirst(4).prefix(length))
            rest = rest.dropFirst(4 + length)
        }
        return pickles
    }
}
