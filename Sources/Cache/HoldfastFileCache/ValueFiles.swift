// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem
import HoldfastTiers

/// The large values of a cache, each in a file with a random name.
///
/// A file is complete before an entry names it, and never changes. The directories are never removed, so that no writer
/// loses the one it is about to use.
final class ValueFiles: Sendable {
    /// The age at which a file that belongs to no entry is removed: its writer has ended.
    private static let orphanAge = 3600

    private let directory: String
    private let queue = DispatchQueue(label: "holdfast.cache.files", qos: .userInitiated)

    /// Creates the object, and no directories yet.
    ///
    /// - Parameter directory: The cache directory.
    init(directory: String) { self.directory = directory + "/values" }

    /// Writes a value.
    ///
    /// - Parameter payload: The value.
    /// - Returns: The name of the file.
    /// - Throws: `CacheError`.
    func write(_ payload: [UInt8]) async throws(CacheError) -> String {
        var generator = SystemRandomNumberGenerator()
        let name = Hex.text(of: generator.next(), generator.next())
        guard let failure = await self.perform({ self.writeNow(payload, as: name) }) else { return name }
        self.remove([name])
        throw CacheError(
            .tierUnavailable,
            "a value could not be written to \(self.directory): \(failure.reason)",
            underlying: failure.code == ENOSPC || failure.code == EDQUOT ? DiskFull() : nil
        )
    }

    /// Reads values; `nil` for a file that is missing, because its entry was replaced meanwhile.
    func read(_ names: [String]) async -> [String: [UInt8]] {
        await self.perform {
            names.reduce(into: [:]) { $0[$1] = try? Self.read(self.path(of: $1)) }
        }
    }

    /// Removes files, later.
    func remove(_ names: [String]) {
        guard !names.isEmpty else { return }
        self.queue.async { self.removeNow(names) }
    }

    /// Removes files on this thread.
    func removeNow(_ names: [String]) { for name in names { unlink(self.path(of: name)) } }

    /// Removes all files, after work that can wait for the disk.
    func removeAll(after work: @escaping @Sendable () -> Void) async {
        await self.perform {
            work()
            for prefix in UInt8.min...UInt8.max { self.removeNow(self.names(in: prefix)) }
        }
    }

    /// Lists the files that are so old that their writers have ended.
    ///
    /// - Parameter prefix: The first byte of the names.
    /// - Returns: The names.
    func old(in prefix: UInt8) async -> [String] {
        await self.perform {
            self.names(in: prefix).filter { name in
                var info = stat()
                return stat(self.path(of: name), &info) == 0 && time(nil) - info.modified.tv_sec > Self.orphanAge
            }
        }
    }

    private func names(in prefix: UInt8) -> [String] {
        (try? FileManager.default.contentsOfDirectory(atPath: self.subdirectory(of: Hex.text(of: [prefix])))) ?? []
    }

    /// The directory of a file, which has the first two digits of its name.
    private func subdirectory(of name: String) -> String { "\(self.directory)/\(name.prefix(2))" }

    private func path(of name: String) -> String { "\(self.subdirectory(of: name))/\(name)" }

    private func perform<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
        await withCheckedContinuation { continuation in
            self.queue.async { continuation.resume(returning: work()) }
        }
    }

    /// Writes a new file, and returns the error if that fails.
    private func writeNow(_ bytes: [UInt8], as name: String) -> FileError? {
        let directory = self.subdirectory(of: name)
        // Another attempt gives the error number.
        if (try? StorePath.makeDirectory(directory)) == nil, mkdir(directory, 0o700) != 0, errno != EEXIST {
            return FileError(to: "make", path: directory)
        }
        do {
            let file = try FileDescriptor(opening: self.path(of: name), flags: O_WRONLY | O_CREAT | O_EXCL)
            FileOwnership(inheritedFrom: directory)?.give(to: file.rawValue)
            try file.write(bytes)
            return nil
        } catch {
            return error
        }
    }

    private static func read(_ path: String) throws(FileError) -> [UInt8]? {
        let file = try FileDescriptor(opening: path, flags: O_RDONLY)
        let size = Int(try file.status().st_size)
        let bytes = try file.read(count: size)
        return bytes.count == size ? bytes : nil
    }
}
