// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient

/// The binary format of signals: a kind, an ID and a number, 25 bytes in total.
enum SignalCode {
    /// The length of a signal in bytes.
    static let length = 25

    /// Encodes signals in as few datagrams as possible.
    static func datagrams(of signals: [StoreSignal]) -> [[UInt8]] {
        let batch = SignalSocket.maximumLength / Self.length
        return stride(from: 0, to: signals.count, by: batch).map { signals[$0...].prefix(batch).flatMap(Self.bytes) }
    }

    /// Decodes the valid signals of a datagram.
    static func signals(in datagram: ArraySlice<UInt8>) -> [StoreSignal] {
        stride(from: datagram.startIndex, to: datagram.endIndex, by: Self.length)
            .compactMap { Self.signal(datagram[$0...].prefix(Self.length)) }
    }

    /// Encodes a signal.
    private static func bytes(of signal: StoreSignal) -> [UInt8] {
        switch signal {
        // The details of a grant are not sent; the receiver asks the store for them.
        case .granted(let id), .handedOver(let id, _, since: _): Self.bytes(kind: 1, id: id, number: 0)
        case .check(let id, let delay): Self.bytes(kind: 2, id: id, number: UInt64(clamping: delay.nanoseconds))
        case .lost(let id, .forced): Self.bytes(kind: 3, id: id, number: 1)
        // These reasons are known only to the holder itself. To other processes, the grant has just ended.
        case .lost(let id, .expired), .lost(let id, .deadline), .lost(let id, .stopped):
            Self.bytes(kind: 3, id: id, number: 0)
        case .revokeRequested(let id): Self.bytes(kind: 4, id: id, number: 0)
        case .interrupted: Self.bytes(kind: 5, id: RequestID(high: 0, low: 0), number: 0)
        case .doubted, .serverReplaced: Self.bytes(kind: 6, id: RequestID(high: 0, low: 0), number: 0)
        }
    }

    /// Decodes a signal; returns `nil` if the bytes are invalid.
    private static func signal(_ bytes: ArraySlice<UInt8>) -> StoreSignal? {
        guard bytes.count == Self.length, let kind = bytes.first else { return nil }
        let words = (0..<3).map { index in
            bytes.dropFirst(1 + 8 * index).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        }
        let id = RequestID(high: words[0], low: words[1])
        return switch kind {
        case 1: .granted(id)
        case 2: .check(id, after: .nanoseconds(Int64(clamping: words[2])))
        case 3: words[2] == 1 ? .lost(id, .forced) : .lost(id, .expired)
        case 4: .revokeRequested(id)
        case 5: .interrupted
        case 6: .doubted
        default: nil
        }
    }

    private static func bytes(kind: UInt8, id: RequestID, number: UInt64) -> [UInt8] {
        [kind]
            + [id.high, id.low, number].flatMap { word in
                (0..<8).map { UInt8(truncatingIfNeeded: word >> (56 - 8 * $0)) }
            }
    }
}
