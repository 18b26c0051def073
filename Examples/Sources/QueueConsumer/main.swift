// SPDX-License-Identifier: Apache-2.0

// Two consumers of a Redis Stream that sometimes end between their work and its acknowledgement. The stream delivers such a
// message again; the invoice is booked once.

import Foundation
import HoldfastKit
import HoldfastRedis
import Synchronization

let url = ProcessInfo.processInfo.environment["REDIS_URL"] ?? "redis://127.0.0.1:6379"
let address = try RedisConfiguration(url: url)
let invoices = 20

/// What the consumers did.
struct Ledger {
    var deliveries = 0
    var acknowledged = 0
    var bookings: [String] = []
}
let ledger = Mutex(Ledger())

/// Books the invoices of a stream until all are acknowledged.
func consume(_ stream: RedisStream, locks: LockService) async throws {
    while ledger.withLock({ $0.acknowledged }) < invoices {
        var message = try await stream.nextUnacknowledged()
        if message == nil { message = try await stream.next() }
        guard let message else { continue }
        let delivery = ledger.withLock { ledger in
            ledger.deliveries += 1
            return ledger.deliveries
        }
        // The stream gives a message up after a day, so the store has to remember it for as long.
        try await locks.once("invoice/\(message.id)", keptFor: .seconds(24 * 60 * 60)) { _ in
            ledger.withLock { $0.bookings.append(message.text) }
        }
        // Every third time, the consumer ends before it can acknowledge.
        if delivery % 3 == 0 { continue }
        try await stream.acknowledge(message)
        ledger.withLock { $0.acknowledged += 1 }
    }
}

try await withHoldfast(url: url) { holdfast in
    try await withThrowingTaskGroup(of: Void.self) { group in
        try await RedisConnection.with(host: address.host, port: address.port) { @Sendable connection in
            let producer = RedisStream(name: "invoices", group: "billing", consumer: "", connection: connection)
            try await producer.createGroup()
            for number in 1...invoices { try await producer.add("invoice \(number)") }
        }
        for name in ["first", "second"] {
            group.addTask {
                try await RedisConnection.with(host: address.host, port: address.port) { connection in
                    let stream = RedisStream(name: "invoices", group: "billing", consumer: name, connection: connection)
                    try await consume(stream, locks: holdfast.locks)
                }
            }
        }
        try await group.waitForAll()
    }
}

let (deliveries, bookings) = ledger.withLock { ($0.deliveries, $0.bookings) }
let isRight = bookings.count == invoices && Set(bookings).count == invoices && deliveries > invoices
print("\(isRight ? "ok" : "failed"): \(invoices) invoices, \(deliveries) deliveries, \(bookings.count) bookings")
exit(isRight ? 0 : 1)
