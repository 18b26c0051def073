// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

private struct Customer: Codable, Hashable {
    var id = 1
    var name = "Ann"
}

/// Later releases of the types.
private enum Next {
    struct Reordered: Codable {
        var name: String
        var id: Int
    }
    struct Extended: Codable {
        var id = 1
        var name = "Ann"
        var isBlocked: Bool?
    }
    struct Rekeyed: Codable {
        enum CodingKeys: String, CodingKey {
            case id
            case name = "title"
        }

        var id: Int
        var name: String?
    }
    enum Level: Int, Codable { case gold, basic }
    struct Order: Codable {
        var buyer: Customer
        var payer: Reordered
    }
}

private enum Level: Int, Codable { case basic, gold }

private struct Order: Codable {
    var buyer = Customer()
    var payer = Customer()
}

/// A type that only a codec of the program can decode, and one that leaves it out.
private struct Guarded: Codable {
    init() {}
    init(from decoder: any Decoder) { fatalError("needs the context of its own codec") }
}

private struct Skipping: Codable {
    enum CodingKeys: CodingKey { case id }

    var id = 1
    var guarded = Guarded()
}

private struct OwnCodec<Value: Sendable>: CacheCodec {
    let id: UInt8 = 16
    let value: Value

    func encode(_ value: Value) -> [UInt8] { [1] }
    func decode(_ bytes: ArraySlice<UInt8>) -> Value { self.value }
}

private final class Constant: Codable, Sendable {
    let id: Int
    let next: Constant?
}

private final class Basket: Codable, @unchecked Sendable {
    var items: [String] = []
}

@Suite("Bytes of another shape of a type", .timeLimit(.minutes(15)))
struct ValueShapeTests {
    /// Returns whether a release with one type uses the entry of a release with another.
    private func opens<Old: Codable & Sendable, New: Codable & Sendable>(
        _ value: Old,
        as type: New.Type,
        configure: (inout CacheConfiguration<String, New>) -> Void = { _ in }
    ) async throws -> Bool {
        let tier = MemoryCacheTier()
        try await withCacheService(tier: tier) { service in
            try await service.sharedCache("c", of: Old.self, keyedBy: String.self).set(value, for: "k")
        }
        return try await withCacheService(tier: tier) { service in
            try await service.sharedCache("c", of: type, keyedBy: String.self, configure: configure).get("k") != nil
        }
    }

    @Test
    func `a further property, another key or another raw value makes a miss`() async throws {
        #expect(try await !self.opens(Customer(), as: Next.Extended.self))
        #expect(try await !self.opens(Next.Extended(), as: Customer.self))
        #expect(try await !self.opens(["all": [Customer()]], as: [String: [Next.Extended]].self))
        #expect(try await !self.opens(Customer(), as: Next.Rekeyed.self))
        #expect(try await !self.opens(Level.gold, as: Next.Level.self))
    }

    @Test
    func `the name of a type, the order of its properties and optionals make none`() async throws {
        #expect(try await self.opens(Customer(), as: Next.Reordered.self))
        #expect(try await self.opens([Customer()], as: [Next.Reordered].self))
        #expect(try await self.opens(Customer(), as: Customer?.self))
        #expect(try await self.opens([Customer()], as: Set<Customer>.self))
        #expect(try await self.opens(Order(), as: Next.Order.self))
        #expect(try await self.opens(Skipping(), as: Skipping.self))
    }

    @Test
    func `a codec of the program needs no decoder, and generic types of libraries count with their parts`() async throws
    {
        let tier = MemoryCacheTier()
        func cache<Value>(of value: Value) throws -> SharedCache<Int, Result<Value, Failure>> {
            try CacheService(tier: tier).sharedCache("c", keyedBy: Int.self, codec: OwnCodec(value: .success(value)))
        }
        try await cache(of: Customer()).set(.success(Customer()), for: 1)
        #expect(try await cache(of: Next.Reordered(name: "Ann", id: 1)).get(1) != nil)
        #expect(try await cache(of: Guarded()).get(1) == nil)
    }

    @Test
    func `a readable schema version opens whatever its shape was`() async throws {
        let opens = try await self.opens(Customer(), as: Next.Extended.self) { configuration in
            configuration.schemaVersion = 1
            configuration.readableSchemaVersions = [0]
        }
        #expect(opens)
    }

    @Test
    func `a removal reaches both releases`() throws {
        try simulateNodes(2) { shared, nodes in
            let old: SharedCache<String, Customer> = try nodes[0].caches.sharedCache("c")
            let new: SharedCache<String, Next.Extended> = try nodes[1].caches.sharedCache("c")
            _ = try await old.value(for: "k") { Customer() }
            #expect(try await new.value(for: "k") { Next.Extended(isBlocked: true) }.isBlocked == true)
            _ = try await old.value(for: "k") { Customer() }
            try await old.remove("k")
            try await shared.clock.settle()
            #expect(!new.contains("k"))
            _ = try await old.value(for: "k") { Customer() }
            try await new.remove("k")
            try await shared.clock.settle()
            #expect(!old.contains("k"))
        }
    }

    private struct Writer<Value: Sendable>: CacheWriter {
        let written: Counter?

        func write(_ changes: [CacheChange<String, Value>]) async throws {
            guard let written else { throw Failure() }
            written.next()
        }
    }

    @Test(arguments: [false, true])
    func `a change of another shape stays in the journal, unless it is converted`(converts: Bool) throws {
        try simulate { clock in
            let journal = PaperJournal()
            let written = Counter()
            await #expect(throws: Failure.self) {
                try await withCacheService(CacheService(clock: clock)) { service in
                    let cache: Cache<String, Customer> = try service.cache("c") {
                        $0.writing = .behind(Writer(written: nil), journal: journal)
                    }
                    try await cache.writeToSource(Customer(), for: "k")
                    throw Failure()
                }
            }
            try await withCacheService(CacheService(clock: clock)) { service in
                let writing = CacheWriting<String, Next.Extended>.behind(Writer(written: written), journal: journal)
                let cache: Cache<String, Next.Extended> = try service.cache("c") {
                    $0.writing =
                        converts ? writing.convertingJournal { _, _ in Next.Extended(isBlocked: true) } : writing
                }
                try await clock.sleep(for: .seconds(10))
                #expect(cache.cached("k")?.isBlocked != false)
            }
            #expect(written.value == (converts ? 1 : 0))
            #expect(try await journal.open().changes.count == (converts ? 0 : 1))
        }
    }

    @Test
    func `a shared cache refuses objects that readers can change`() async throws {
        try await withCacheService(tier: MemoryCacheTier()) { service in
            #expect(throws: CacheError.self) { try service.sharedCache("a", of: Basket.self, keyedBy: Int.self) }
            #expect(throws: CacheError.self) { try service.sharedCache("b", of: [Basket].self, keyedBy: Int.self) }
            _ = try service.sharedCache("constant", of: Constant.self, keyedBy: Int.self)
            _ = try service.cache("local", of: Basket.self, keyedBy: Int.self)
        }
    }
}
