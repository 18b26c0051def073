// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Creates the ids of requests and the serial numbers of owners.
final class IdentifierSource: Sendable {
    private struct State {
        var generator: any RandomNumberGenerator & Sendable
        var serial: UInt64 = 0
    }

    private let state: Mutex<State>

    init(_ generator: any RandomNumberGenerator & Sendable) {
        self.state = Mutex(State(generator: generator))
    }

    func requestID() -> RequestID { self.requestID(withSerial: false).id }

    /// Returns a new serial number for an owner.
    func serial() -> UInt64 { self.requestID(withSerial: true).serial }

    /// - Returns: A new request id, and a new serial number for an owner if requested.
    func requestID(withSerial: Bool) -> (id: RequestID, serial: UInt64) {
        self.state.withLock { state in
            if withSerial { state.serial += 1 }
            return (RequestID(high: state.generator.next(), low: state.generator.next()), state.serial)
        }
    }

    func word() -> UInt64 { self.state.withLock { $0.generator.next() } }

    /// Returns a random duration between zero and the bound, which spreads actions over time.
    func jitter(upTo bound: Duration) -> Duration {
        guard bound > .zero else { return .zero }
        return .nanoseconds(Int64(self.word() >> 1) % (bound.nanoseconds + 1))
    }
}

extension IdentifierSource {
    /// Returns the next pause of a schedule.
    func pause(_ schedule: inout RetrySchedule) -> Duration {
        var generator = Borrowed(source: self)
        return schedule.next(using: &generator)
    }

    private struct Borrowed: RandomNumberGenerator {
        let source: IdentifierSource
        func next() -> UInt64 { self.source.word() }
    }
}

/// The system's random number generator, read in blocks.
///
/// It makes one system call for 64 words instead of one for each word.
@_documentation(visibility: internal)
public struct BlockRandomNumberGenerator: RandomNumberGenerator, Sendable {
    private static let blockSize = 64
    private var block: [UInt64] = []

    /// Creates a generator.
    ///
    /// Nothing is read yet.
    public init() {}

    /// Returns the next word.
    public mutating func next() -> UInt64 {
        if let word = self.block.popLast() { return word }
        var system = SystemRandomNumberGenerator()
        self.block = SystemEntropy.words(Self.blockSize) ?? (0..<Self.blockSize).map { _ in system.next() }
        return self.block.popLast() ?? system.next()
    }
}
