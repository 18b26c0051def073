// SPDX-License-Identifier: Apache-2.0

/// The stores that a URL can name, from which each list of stores in the help and in messages is made.
package struct StoreKind: Sendable {
    /// What a store is used for.
    package enum Ability: Sendable {
        case locks, semaphores, bus
        /// Entries of caches, which other processes can reach.
        case caches
        /// `HoldfastService(url:)` opens it.
        case service
        /// Callers can run on its thread.
        case executor
    }

    private static let server: Set<Ability> = [.locks, .semaphores, .caches, .bus, .service]

    /// All stores.
    package static let all = [
        StoreKind("postgres://USER@HOST/DATABASE", is: "PostgreSQL", for: Self.server),
        StoreKind("redis://HOST:PORT/DATABASE", is: "a Redis server", for: Self.server.union([.executor])),
        StoreKind("redis+sentinel://HOST,HOST,HOST/NAME", is: "Redis Sentinel", for: Self.server.union([.executor])),
        StoreKind("redis+cluster://HOST,HOST", is: "a Redis Cluster", for: Self.server.union([.executor])),
        StoreKind("redis://HOST,HOST,HOST", is: "several Redis servers", for: Self.server.subtracting([.semaphores])),
        StoreKind("zookeeper://HOST,HOST,HOST/PATH", is: "ZooKeeper", for: [.locks, .semaphores, .service]),
        StoreKind("sqlite:PATH", is: "a SQLite file", for: [.locks, .semaphores, .service, .executor]),
        StoreKind("file:/DIRECTORY", is: "a directory", for: Self.server.union([.executor])),
        StoreKind("memcached://HOST", is: "Memcached", for: [.caches]),
        StoreKind("nats://HOST", is: "NATS", for: [.caches, .bus]),
        StoreKind("hazelcast://HOST", is: "Hazelcast", for: [.caches]),
        StoreKind("memory:", is: "the memory of one process", for: [.locks, .semaphores, .service]),
    ]

    /// The form of its URL.
    package let form: String
    /// Its name in a sentence.
    package let name: String
    /// What it is used for.
    package let abilities: Set<Ability>

    private init(_ form: String, is name: String, for abilities: Set<Ability>) {
        (self.form, self.name, self.abilities) = (form, name, abilities)
    }

    /// The stores that have all of some abilities.
    package static func with(_ abilities: Ability...) -> [StoreKind] {
        Self.all.filter { $0.abilities.isSuperset(of: abilities) }
    }
}

extension [StoreKind] {
    /// The names, as `A, B or C`.
    package var names: String { self.choice(\.name) }
    /// The forms of the URLs, likewise.
    package var forms: String { self.choice(\.form) }

    /// A line with the form and the name of each store.
    package var table: String {
        let width = self.map(\.form.count).max() ?? 0
        return self.map { "  \($0.form)\(String(repeating: " ", count: width - $0.form.count))  \($0.name)" }
            .joined(separator: "\n")
    }

    private func choice(_ text: (StoreKind) -> String) -> String {
        [self.dropLast().map(text).joined(separator: ", "), self.last.map(text) ?? ""].filter { !$0.isEmpty }
            .joined(separator: " or ")
    }
}
