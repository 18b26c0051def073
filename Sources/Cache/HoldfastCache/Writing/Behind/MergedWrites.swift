// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The changes of write-behind without a journal that wait for the turn of their key.
///
/// Whoever has the turn writes the last of them, and that is the success of all earlier ones too.
final class MergedWrites<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// A change, with its position among all others.
    struct Offer: Sendable {
        let number: UInt64
        let change: SourceChange<Value>
    }

    private struct Line {
        var callers = 0
        var last: Offer?
        /// The number of the last offer that was written.
        var written: UInt64 = 0
    }

    private struct State {
        var lines: [Key: Line] = [:]
        var lastNumber: UInt64 = 0
    }

    private let state = Mutex(State())

    /// Adds a change; call ``leave(_:of:)`` afterwards.
    func join(_ change: SourceChange<Value>, of key: Key) -> Offer {
        self.state.withLock { state in
            state.lastNumber += 1
            let offer = Offer(number: state.lastNumber, change: change)
            state.lines[key, default: Line()].callers += 1
            state.lines[key]?.last = offer
            return offer
        }
    }

    func leave(_ offer: Offer, of key: Key) {
        self.state.withLock { state in
            if state.lines[key]?.last?.number == offer.number { state.lines[key]?.last = nil }
            state.lines[key]?.callers -= 1
            if state.lines[key]?.callers == 0 { state.lines[key] = nil }
        }
    }

    /// Has the change of the caller with the turn written, or a later one in its place.
    ///
    /// - Returns: `false` if an earlier caller has done that.
    func write(_ own: Offer, of key: Key, by write: (SourceChange<Value>) async throws -> Void) async throws -> Bool {
        guard let line = self.state.withLock({ $0.lines[key] }), line.written < own.number else { return false }
        var offer = line.last ?? own
        do {
            try await write(offer.change)
        } catch  where offer.number != own.number && !Task.isCancelled && !(error is CacheError) {
            // The source may have refused only the later value.
            offer = own
            try await write(offer.change)
        }
        self.state.withLock { [offer] in $0.lines[key]?.written = offer.number }
        return true
    }
}
