// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// A file with a grant, which several runs of a script may name at the same time.
///
/// A grant is replaced only when it holds nothing, and is changed or removed only by a command that has that grant.
struct GrantFile: Sendable {
    private let path: String
    /// The name of the store, without secrets.
    private let store: String

    /// How often and how long to wait for another command that changes the file.
    private static let attempts = 400
    private static let pause: Duration = .milliseconds(5)

    init(_ path: String, store: String) {
        self.path = path
        self.store = store
    }

    /// Whether the grant is kept in a regular file, and not written to a pipe or a device.
    private var isKept: Bool { SecretFile.isRegular(self.path) || !SecretFile.exists(self.path) }
    private var shown: String { TerminalText.escaped(self.path) }

    /// Checks before a wait that the file can take the grant of a lock.
    ///
    /// A grant of the same lock is no obstacle yet, because its holder may release it.
    ///
    /// - Throws: ``CommandFailure``.
    func checkUsable(for resource: Resource, on service: LockService) async throws {
        guard self.isKept else { return }
        let directory = self.path.lastIndex(of: "/").map { String(self.path[...$0]) } ?? "."
        guard SecretFile.exists(self.path) || access(directory, W_OK | X_OK) == 0 else {
            throw CommandFailure(ExitStatus.configuration, message: "cannot write \(self.shown): \(Errno.text)")
        }
        guard let old = try self.read(), old.grant.resource != resource else { return }
        // If the store does not answer now, `write` asks again.
        if (try? await self.isHeld(old, on: service)) == true { throw self.inUse(by: old) }
    }

    /// Writes a new grant.
    ///
    /// - Throws: ``CommandFailure`` if the file cannot be written or contains a grant that is held, or `LockError`.
    func write(_ grant: Grant, on service: LockService) async throws {
        guard self.isKept else { return try SecretFile.write(try GrantSource.encode(grant), to: self.path) }
        while true {
            let old = try self.read()
            if let old, try await self.isHeld(old, on: service) { throw self.inUse(by: old) }
            let text = try GrantSource.encode(SavedGrant(grant, in: self.store, replacing: old))
            let isWritten = try await self.change(from: old?.grant) { _ in try SecretFile.write(text, to: self.path) }
            if isWritten { return }
        }
    }

    /// Writes the new end of a grant, if the file still contains that grant.
    func update(_ grant: Grant) async throws {
        guard SecretFile.isRegular(self.path) else { return }
        try await self.change(from: grant) { saved in
            guard var saved else { return }
            saved.grant = grant
            try SecretFile.write(try GrantSource.encode(saved), to: self.path)
        }
    }

    /// Removes the file, if it still contains a grant.
    func remove(_ grant: Grant) async {
        guard SecretFile.isRegular(self.path) else { return }
        _ = try? await self.change(from: grant) { _ in SecretFile.remove(self.path) }
    }

    private func isHeld(_ saved: SavedGrant, on service: LockService) async throws -> Bool {
        let grant = saved.grant
        guard saved.store ?? self.store == self.store else {
            // Another store cannot be asked. A longer time than the lease comes from before a restart of the machine.
            let left = ContinuousClock.now.duration(to: grant.validUntil)
            return left > .zero && left <= grant.lease
        }
        return try await service.holders(of: grant.resource).contains { $0.reference == grant.id.reference }
    }

    private func inUse(by saved: SavedGrant) -> CommandFailure {
        CommandFailure(
            ExitStatus.configuration,
            message:
                "\(self.shown) contains the grant of '\(TerminalText.escaped(saved.grant.resource.name))', which is "
                + "still held; release that first, or give each grant a file of its own: grant=$(mktemp)"
        )
    }

    /// Returns the grant in the file; `nil` if there is no file or it contains something else.
    private func read() throws -> SavedGrant? {
        do throws(FileError) {
            guard let file = try FileDescriptor(ifExists: self.path, flags: O_RDONLY, followsLinks: true) else {
                return nil
            }
            return try? GrantSource.decode(try SecretFile.text(from: file.rawValue, named: self.shown))
        } catch {
            throw CommandFailure(error, to: "read", name: self.shown)
        }
    }

    /// Changes the file if it contains the expected grant, while no other command does.
    ///
    /// Where `flock` does not work, or another program keeps it, only the comparison protects the file.
    ///
    /// - Returns: Whether the file contained the grant.
    @discardableResult
    private func change(from expected: Grant?, _ change: (SavedGrant?) throws -> Void) async throws -> Bool {
        func compareAndChange() throws -> Bool {
            let saved = try self.read()
            guard saved?.grant.id == expected?.id else { return false }
            try change(saved)
            return true
        }
        let flags = O_RDONLY | (expected == nil ? O_CREAT : 0)
        for _ in 0..<Self.attempts {
            guard let file = try? FileDescriptor(opening: self.path, flags: flags, followsLinks: true) else { break }
            guard let isLocked = try? file.tryLock() else { break }
            // Another process may have replaced the file before it was locked.
            if isLocked, file.isStill(at: self.path) {
                defer { file.unlock() }
                return try compareAndChange()
            }
            try await Task.sleep(for: Self.pause)
        }
        return try compareAndChange()
    }
}
