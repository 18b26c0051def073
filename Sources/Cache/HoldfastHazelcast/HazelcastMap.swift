// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import HoldfastKeyValue
import HoldfastRequestClient
import HoldfastTiers

/// A map of Hazelcast with strings as keys and byte arrays as values.
///
/// Hazelcast compares whole values, so the revision of an item is its serialized value.
struct HazelcastMap: KeyValueStore {
    /// The time to live of the item `clock`, in milliseconds.
    private static let clockTimeToLive: Int64 = 120_000
    /// The number of keys from which a page of a scan ends.
    private static let keysPerPage: Int32 = 256
    /// The iteration pointers at the start of a partition.
    private static let firstPointers: [Int32] = [.max, -1]

    private let requests: MapRequests
    private let client: RequestClient<HazelcastSession>

    var timeResolution: Duration { .seconds(1) }

    init(_ configuration: HazelcastConfiguration) throws(CacheError) {
        self.requests = MapRequests(name: configuration.map)
        var options = try configuration.connectionOptions(
            for: configuration.members.map { .host($0.host, port: $0.port) }
        )
        options.meter = .hazelcast
        self.client = RequestClient(of: "Hazelcast", options: options) { HazelcastSession(configuration) }
    }

    /// Writes the item `clock` and reads when it expires, because members keep the time of a write only on request.
    ///
    /// Also checks the settings of the map. The item `comparison` is for that, because a replacement would change the time to
    /// live of `clock` while another client reads it.
    func time() async throws -> Duration {
        let (key, probe) = (Self.key("clock"), Self.key("comparison"))
        // In the format OBJECT, byte arrays are compared by identity, and all empty ones are the same object.
        let value = SerializedData.byteArray.encode([0])
        _ = try await self.send([
            self.requests.set(key, value: SerializedData.byteArray.encode([]), timeToLive: Self.clockTimeToLive),
            self.requests.set(probe, value: value, timeToLive: Self.clockTimeToLive),
        ])
        let replies = try await self.send([
            self.requests.getEntryView(key), self.requests.replaceIfSame(probe, expected: value, value: value),
        ])
        // The item may also have been evicted.
        if try !replies[1].boolean(), try await self.send([self.requests.get(probe)])[0].data() == value {
            throw self.refusal("cannot compare values; set its in-memory-format to BINARY instead of OBJECT")
        }
        let view = try replies[0].entryView()
        if view?.timeToLive == Self.clockTimeToLive, view?.expiration == -1 {
            throw self.refusal("does not tell when items expire; set its statistics-enabled to true")
        }
        guard let view, view.timeToLive == Self.clockTimeToLive,
            (Self.clockTimeToLive..<Int64.max).contains(view.expiration)
        else {
            throw CacheError(
                .tierUnavailable,
                "the Hazelcast map \(self.requests.name) did not keep an item with a time to live"
            )
        }
        guard view.maximumIdle <= 0 || .milliseconds(view.maximumIdle) >= CacheLimits.tombstoneTTL else {
            throw self.refusal(
                "must remember removals for \(CacheLimits.tombstoneTTL.brief); raise its max-idle-seconds"
            )
        }
        return .milliseconds(view.expiration - Self.clockTimeToLive)
    }

    private func refusal(_ reason: String) -> CacheError {
        CacheError(.tierRefused, "the Hazelcast map \(self.requests.name) \(reason)")
    }

    func get(_ names: [String]) async throws -> [KeyValueItem] {
        try zip(names, try await self.send(names.map { self.requests.get(Self.key($0)) })).map { name, reply in
            guard let data = try reply.data() else { return KeyValueItem(name: name) }
            return KeyValueItem(name: name, value: SerializedData.byteArray.decode(data) ?? data[...], revision: data)
        }
    }

    /// Replaces items, and sets the time to live in a second round trip for those that existed.
    ///
    /// The second request can reach a newer value, so it gives at least the time that a tombstone needs.
    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] {
        let changes = swaps.map { swap in
            let (key, value) = (Self.key(swap.item.name), SerializedData.byteArray.encode(swap.value))
            return swap.item.revision.map { self.requests.replaceIfSame(key, expected: $0, value: value) }
                ?? self.requests.putIfAbsent(key, value: value, timeToLive: swap.timeToLive.millisecondsRoundedUp)
        }
        let outcomes = try zip(swaps, try await self.send(changes)).map { swap, reply in
            swap.item.revision == nil ? try reply.data() == nil : try reply.boolean()
        }
        var expirations: [HazelcastRequest] = []
        for (swap, isStored) in zip(swaps, outcomes) where isStored && swap.item.revision != nil {
            let timeToLive = max(swap.timeToLive, CacheLimits.tombstoneTTL).millisecondsRoundedUp
            expirations.append(self.requests.setTimeToLive(Self.key(swap.item.name), to: timeToLive))
        }
        _ = try await self.send(expirations)
        return outcomes
    }

    func reserve(_ placeholders: [KeyValueSwap]) async throws -> [KeyValueItem?] {
        zip(placeholders, try await self.swap(placeholders)).map { swap, isStored in
            let revision = SerializedData.byteArray.encode(swap.value)
            return isStored ? KeyValueItem(name: swap.item.name, value: swap.value[...], revision: revision) : nil
        }
    }

    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        let page = try await self.names(prefix: prefix, after: cursor)
        let items = try await self.get(page.names)
        return (items, page.next)
    }

    /// Goes through the partitions; the cursor is a partition and its iteration pointers, with commas between them.
    func names(prefix: String, after cursor: String?) async throws -> (names: [String], next: String?) {
        var (partition, pointers) = try cursor.map(Self.position) ?? (0, Self.firstPointers)
        var (names, seen, isAtEnd) = ([String](), 0, false)
        while seen < Self.keysPerPage, !isAtEnd {
            let reply = try await self.send([
                self.requests.fetchKeys(of: partition, pointers: pointers, count: Self.keysPerPage)
            ])[0]
            let page = try reply.fetchedKeys()
            seen += page.keys.count
            names += page.keys.compactMap(SerializedData.text.decode).filter { $0.starts(with: prefix.utf8) }
                .compactMap { String(validating: $0, as: UTF8.self) }
            pointers = page.pointers
            if page.keys.isEmpty || pointers[pointers.count - 2] < 0 {
                (partition, pointers) = (partition + 1, Self.firstPointers)
            }
            isAtEnd = partition >= reply.partitions
        }
        return (names, isAtEnd ? nil : ([partition] + pointers).map(String.init).joined(separator: ","))
    }

    private static func position(of cursor: String) throws -> (partition: Int32, pointers: [Int32]) {
        let parts = cursor.split(separator: ",", omittingEmptySubsequences: false)
        let numbers = parts.compactMap { Int32($0) }
        guard numbers.count == parts.count, numbers.count >= 3, numbers.count % 2 == 1,
            (0 ..< .max).contains(numbers[0])
        else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the hazelcast tier")
        }
        return (numbers[0], Array(numbers.dropFirst()))
    }

    private static func key(_ name: String) -> [UInt8] { SerializedData.text.encode(name.utf8) }

    private func send(_ requests: [HazelcastRequest]) async throws -> [HazelcastReply] {
        let replies = try await self.client.send(requests)
        for (request, reply) in zip(requests, replies) { try reply.check(answers: request) }
        return replies
    }
}
