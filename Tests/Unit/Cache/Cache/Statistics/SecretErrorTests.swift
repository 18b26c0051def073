// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import InMemoryLogging
import Logging
import Testing

@Suite("Errors that quote keys and values")
struct SecretErrorTests {
    private enum ShopError: Error, CustomStringConvertible {
        case unknownCard(String)
        case database(any Error)
        case closed

        var description: String { "canary" }
    }

    private struct PSQLError: Error, CustomDebugStringConvertible {
        let debugDescription = "PSQLError(code: server, serverInfo: [sqlState: 23505, detail: Key (a)=(canary)])"
    }

    private let handler = InMemoryLogHandler()

    private var logger: Logger {
        var logger = Logger(label: "test") { [handler] _ in handler }
        logger.logLevel = .trace
        return logger
    }

    private var lines: [String] { self.handler.entries.map { "\($0.message) \($0.metadata)" } }

    /// Errors, each with the text that the log has for it.
    private static let errors: [(any Error, String)] = [
        (ShopError.unknownCard("canary"), "ShopError.unknownCard"),
        (ShopError.closed, "ShopError.closed"),
        (PSQLError(), "PSQLError (SQLSTATE 23505)"),
        (ShopError.database(PSQLError()), "ShopError.database, caused by PSQLError (SQLSTATE 23505)"),
        (DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "canary")), "DecodingError.dataCorrupted"),
        (
            PermanentWriteFailure("canary", underlying: ShopError.closed),
            "PermanentWriteFailure, caused by ShopError.closed"
        ),
        (PartialWriteFailure(["canary": ShopError.closed]), "PartialWriteFailure<String>, caused by ShopError.closed"),
        (CacheError(.storage, "/var/cache/shop/journal is full"), "storage: /var/cache/shop/journal is full"),
        (LockError(.lost, "the lock on cache-write/cards/a canary was lost"), "lost: the lock on cache-write/cards/…"),
    ]

    @Test(arguments: Self.errors.indices)
    func `each event logs what the error is, and not what it quotes`(index: Int) {
        let (error, text) = Self.errors[index]
        let events: [CacheEvent] = [
            .loadFailed(cache: "c", duration: .zero, error: error), .unlockedFill(cache: "c", error: error),
            .tierFailed(cache: "c", error: error), .tierOutage(tier: "t", error: error),
            .invalidationFailed(cache: "c", error: error), .writeFailed(cache: "c", count: 1, error: error),
            .writeParked(cache: "c", attempts: 3, error: error), .journalFailed(cache: "c", error: error),
        ]
        for event in events { CacheLoggingObserver(logger: self.logger).observe(event) }
        #expect(self.handler.entries.map { $0.metadata["error"] } == events.map { _ in .string(text) })
    }

    @Test
    func `the lock of a write is logged without its key, and other locks with their names`() throws {
        let logger = self.logger
        try simulate { clock in
            let shared = Shared(clock: clock)
            let locks = try LockService(
                store: shared.server.connect(),
                observer: LoggingObserver(logger: logger),
                clock: clock
            )
            let running = Task.simulated { try await locks.run() }
            let caches = try CacheService(tier: shared.tier, locks: locks, clock: clock)
            let cards = try caches.sharedCache("cards", of: String.self, keyedBy: String.self) {
                $0.writing = .through(Source())
            }
            try await withCacheService(caches) { _ in try await cards.writeToSource("1", for: "canary") }
            try await locks.withLock("invoices/42") { _ in }
            running.cancel()
            _ = await running.result
        }
        #expect(self.lines.filter { $0.contains("canary") } == [])
        #expect(self.lines.contains { $0.contains("cache-write/cards/") })
        #expect(self.lines.contains { $0.contains("invoices/42") })
    }
}
