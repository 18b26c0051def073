// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import HoldfastCache
import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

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
        let reason: Int32 = await self.perform {
            do { try StorePath.makeDirectory(self.part(of: name)) } catch {
                // Another attempt tells why.
                if mkdir(self.part(of: name), 0o700) != 0, errno != EEXIST { return errno }
            }
            return self.write(payload, as: name)
        }
        guard reason == 0 else {
            self.remove([name])
            throw CacheError(
                .tierUnavailable,
                "a value could not be written to \(self.directory): \(String(cString: strerror(reason)))",
                underlying: reason == ENOSPC || reason == EDQUOT ? DiskFull() : nil
            )
        }
        return name
    }

    /// Reads values; `nil` for a file that is missing, because its entry was replaced meanwhile.
    func read(_ names: [String]) async -> [String: [UInt8]] {
        await self.perform {
            names.reduce(into: [:]) { $0[$1] = Self.read(self.path(of: $1)) }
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
            for part in UInt8.min...UInt8.max { self.removeNow(self.names(in: part)) }
        }
    }

    /// Lists the files that are so old that their writers have ended.
    ///
    /// - Parameter part: The first byte of the names.
    /// - Returns: The names.
    func old(in part: UInt8) async -> [String] {
        await self.perform {
            self.names(in: part).filter { name in
                var info = stat()
                return stat(self.path(of: name), &info) == 0 && time(nil) - info.st_mtim.tv_sec > Self.orphanAge
            }
        }
    }

    private func names(in part: UInt8) -> [String] {
        (try? FileManager.default.contentsOfDirectory(atPath: self.part(of: Hex.text(of: [part])))) ?? []
    }

    /// The directory of a file, which has the first two digits of its name.
    private func part(of name: String) -> String { "\(self.directory)/\(name.prefix(2))" }

    private func path(of name: String) -> String { "\(self.part(of: name))/\(name)" }

    private func perform<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
        await withCheckedContinuation { continuation in
            self.queue.async { continuation.resume(returning: work()) }
        }
    }

    /// Writes a new file, and returns the error number or 0.
    private func write(_ bytes: [UInt8], as name: String) -> Int32 {
        let descriptor = open(self.path(of: name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        StorePath.leave(descriptor, toOwnerOf: self.part(of: name))
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return count < 0 ? errno : ENOSPC }
            rest = rest.dropFirst(count)
        }
        return 0
    }

    private static func read(_ path: String) -> [UInt8]? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var info = stat()
        guard fstat(descriptor, &info) == 0 else { return nil }
        let size = Int(info.st_size)
        let bytes = [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
            while count < size {
                let read = Glibc.read(descriptor, buffer.baseAddress?.advanced(by: count), size - count)
                if read < 0, errno == EINTR { continue }
                guard read > 0 else { return }
                count += read
            }
        }
        return bytes.count == size ? bytes : nil
    }
}
