// SPDX-License-Identifier: Apache-2.0

#if Macros
import Foundation
import HoldfastMacros
import Synchronization
import Testing

/// The name and the mode of the lock that a function body holds.
private struct Seen: Equatable {
    var name: String
    var mode = LockMode.exclusive

    init(_ name: String, mode: LockMode = .exclusive) { (self.name, self.mode) = (name, mode) }

    /// Reads a lease that must be held.
    init(_ lease: Lease) throws {
        try lease.checkValid()
        self.init(lease.resource.name, mode: lease.mode)
    }
}

/// The lock service of functions without an instance.
private enum TaskServices {
    @TaskLocal static var locks: LockService?
}

private var locks: LockService { get throws { try #require(TaskServices.locks) } }

@Locked("free/{id}")
private func free(id: Int) async throws -> Seen { try Seen(lease) }

private struct Order: Sendable {
    let id = UUID()
    var region = Region.europe
}

private enum Region: String, CacheKey { case europe = "eu" }

private actor Warehouse {
    private let locks: LockService
    private let region = "eu"
    private var stock = 10
    private var working = 0

    init(locks: LockService) { self.locks = locks }

    @Locked("stock/{shelf}")
    func take(_ amount: Int, from shelf: String = "a") async throws -> Int {
        self.working += 1
        defer { self.working -= 1 }
        let before = self.stock
        // Other calls to the actor can run here. Without the lock, they would read the same stock.
        for _ in 0..<10 { await Task.yield() }
        #expect(self.working == 1)
        self.stock = before - amount
        return self.stock
    }

    @Locked("ship/{order.region}/{order.id}/{self.region}/{isFast}", mode: .shared, lease: .seconds(20), label: "ship")
    func ship(_ order: Order, isFast: Bool) async throws -> Seen { try Seen(lease) }

    @Locked("region/{self.region}")
    func count() async throws -> Seen { try Seen(lease) }

    @Locked("busy", waitingAtMost: .zero)
    func never() async throws { Issue.record("the lock is held by another") }
}

@MainActor
private final class Desk {
    let locks: LockService
    var names: [String] = []

    init(locks: LockService) { self.locks = locks }

    @Locked("desk")
    func open() async throws {
        self.names.append(lease.resource.name)
    }
}

private struct Printer {
    struct Services { let locks: LockService }
    let services: Services

    static var locks: LockService { get throws { try #require(TaskServices.locks) } }

    @Locked("type")
    static func reset() async throws -> Seen { try Seen(lease) }
}

extension Printer {
    @Locked("pages/{default}", on: \Printer.services.locks)
    func print<Page: Sendable>(_ page: Page, default: Int, _ work: @escaping @Sendable (Page) -> Page) async throws
        -> Page
    {
        #expect(lease.resource.name == "pages/1")
        return work(page)
    }

    @Locked("pages/{name}", on: \Printer.services.locks)
    func print(_ name: String) async throws -> Seen { try Seen(lease) }
}

@Suite("Functions with @Locked")
struct LockedTests {
    @Test("Concurrent calls to an actor wait for the lock")
    func exclusion() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let warehouse = Warehouse(locks: locks)
            try await withThrowingTaskGroup { group in
                for _ in 0..<5 { group.addTask { try await warehouse.take(1) } }
                var left: Set<Int> = []
                for try await stock in group { left.insert(stock) }
                #expect(left == [5, 6, 7, 8, 9])
            }
        }
    }

    @Test("Lock names contain the values of parameters and members")
    func names() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let warehouse = Warehouse(locks: locks)
            let order = Order()
            let seen = try await warehouse.ship(order, isFast: true)
            #expect(seen == Seen("ship/eu/\(order.id)/eu/true", mode: .shared))
            #expect(try await warehouse.count() == Seen("region/eu"))
        }
    }

    @Test("A call fails at the wait limit")
    func waitLimit() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let lease = try await locks.acquire("busy")
            let error = await #expect(throws: LockError.self) { try await Warehouse(locks: locks).never() }
            #expect(error?.code == .timeout)
            await lease.release()
        }
    }

    @Test("The body keeps the isolation of a global actor")
    @MainActor
    func globalActor() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let desk = await Desk(locks: locks)
            try await desk.open()
            #expect(await desk.names == ["desk"])
        }
    }

    @Test("Static, global, generic and overloaded functions acquire their locks")
    func otherFunctions() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let seen = try await TaskServices.$locks.withValue(locks) {
                [try await free(id: 7), try await Printer.reset()]
            }
            #expect(seen == [Seen("free/7"), Seen("type")])
            let printer = Printer(services: Printer.Services(locks: locks))
            #expect(try await printer.print(3, default: 1) { $0 + 1 } == 4)
            #expect(try await printer.print("a/b") == Seen("pages/a/b"))
        }
    }
}
#endif
