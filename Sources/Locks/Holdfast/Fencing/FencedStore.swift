// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// A resource that checks fencing tokens and thereby rejects writes of previous lock holders.
///
/// A lease can expire while its holder is stopped, swapped out or disconnected, and the holder can then resume and
/// write. Only the resource itself can reject this late write, by comparing fencing tokens. If all writes go through a
/// fenced store with the token of their grant, then no write of an earlier holder is accepted after a write of a later
/// holder. This does not depend on clocks or on the length of pauses.
///
/// A write is accepted if its token is at least as high as the highest one accepted so far, as in ``Fence``. A holder
/// can therefore write many times with one token. All tokens must come from the same lock store and the same resource,
/// because tokens of different locks cannot be compared.
///
/// A previous holder can still write until a later holder has used its token for the first time. Work that reads a
/// value, changes it and writes it back must therefore read with ``read(fencedBy:)``. A fenced store does not exclude
/// readers or writers that use no token.
public protocol FencedStore<Value>: Sendable {
    /// The type of the value.
    associatedtype Value: Sendable

    /// Writes a value unless a higher token was accepted before.
    ///
    /// The check and the write are atomic.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - token: The fencing token of the writer's grant.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before; the value is then unchanged.
    ///   After any other error, the value is either unchanged or written.
    func write(_ value: Value, fencedBy token: FencingToken) async throws

    /// Reads the value and the highest fencing token accepted so far.
    ///
    /// - Returns: The value and the token, or `nil` when nothing was written yet.
    /// - Throws: Errors of the storage.
    func read() async throws -> Fenced<Value>?

    /// Reads the value, and rejects reads and writes with lower tokens from then on.
    ///
    /// Accepting the token and reading are one atomic step, also when there is no value yet. No previous holder can
    /// therefore change the value between this read and a later write with the same token.
    ///
    /// - Parameter token: The fencing token of the reader's grant.
    /// - Returns: The value, or `nil` when nothing was written yet.
    /// - Throws: `LockError` with code `fenced` when a higher token was accepted before, or with code `unsupported`
    ///   when the store does not implement this function. After any other error, the token may have been accepted.
    func read(fencedBy token: FencingToken) async throws -> Value?
}

extension FencedStore {
    /// Throws `LockError` with code `unsupported`.
    ///
    /// A `read()` followed by a write cannot stand in for a fenced read: it would undo a write that came in between.
    public func read(fencedBy token: FencingToken) async throws -> Value? {
        throw LockError(.unsupported, "\(Self.self) has no fenced read; implement read(fencedBy:) in it")
    }
}

/// A value and the highest fencing token that its store has accepted.
public struct Fenced<Value> {
    /// The value.
    public var value: Value
    /// The highest token accepted so far: that of the last write, or of a later fenced read.
    public var token: FencingToken

    /// Creates a fenced value.
    public init(value: Value, token: FencingToken) {
        self.value = value
        self.token = token
    }
}

extension Fenced: Sendable where Value: Sendable {}
extension Fenced: Equatable where Value: Equatable {}
extension Fenced: Hashable where Value: Hashable {}
