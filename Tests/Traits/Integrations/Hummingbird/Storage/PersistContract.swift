// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Hummingbird
import Testing
import WebTestSupport

/// The guarantees of a `PersistDriver` that stores sessions, one-time codes and idempotency keys.
struct PersistContract: Sendable, CustomTestStringConvertible {
    /// The shared store of several processes, and its clock.
    struct Bench: Sendable {
        /// Creates a driver as another process would.
        let makeDriver: @Sendable () throws -> any PersistDriver
        /// Advances the clock of the store.
        let advance: @Sendable (Duration) throws -> Void
    }

    struct Session: Codable, Sendable, Equatable {
        var user: String
        var roles: [String] = []
        var note: String?
    }

    private let rule: String
    private let check: @Sendable (Bench) async throws -> Void

    var testDescription: String { self.rule }

    private init(_ rule: String, check: @escaping @Sendable (Bench) async throws -> Void) {
        self.rule = rule
        self.check = check
    }

    func run(on bench: Bench) async throws { try await self.check(bench) }

    static let all = Self.creation + Self.replacement + Self.reading
}

// MARK: - Creating values
extension PersistContract {
    private static let creation = [
        PersistContract("A created value can be read by every process") { bench in
            let session = Session(user: "ada", roles: ["admin"])
            try await bench.makeDriver().create(key: "key", value: session)
            let found = try await bench.makeDriver().getWithTTL(key: "key", as: Session.self)
            #expect(found?.object == session)
            #expect(found?.ttl == nil)
        },
        PersistContract("Creating a key that has a value fails") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: "first", expires: .seconds(3600))
            await #expect(throws: PersistError.duplicate) { try await driver.create(key: "key", value: "second") }
            #expect(try await driver.get(key: "key", as: String.self) == "first")
        },
        PersistContract("A key can be created again after its value has expired") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: "first", expires: .seconds(3600))
            try bench.advance(.seconds(3601))
            #expect(try await driver.get(key: "key", as: String.self) == nil)
            try await driver.create(key: "key", value: "second", expires: .seconds(3600))
            #expect(try await driver.get(key: "key", as: String.self) == "second")
        },
        PersistContract("A key can be created again after its value was removed") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: "first")
            try await driver.remove(key: "key")
            #expect(try await driver.get(key: "key", as: String.self) == nil)
            try await driver.create(key: "key", value: "second")
            #expect(try await driver.get(key: "key", as: String.self) == "second")
        },
        PersistContract("A value with a time to live of zero cannot be read") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: "first", expires: .zero)
            try bench.advance(.seconds(1))
            #expect(try await driver.get(key: "key", as: String.self) == nil)
            try await driver.create(key: "key", value: "second", expires: .seconds(3600))
            #expect(try await driver.get(key: "key", as: String.self) == "second")
        },
        PersistContract("Only one of several processes creates a key") { bench in
            for round in 0..<10 {
                let winners = try await race(8) { process -> Int? in
                    do {
                        let driver = try bench.makeDriver()
                        try await driver.create(key: "code \(round)", value: process, expires: .seconds(3600))
                        return process
                    } catch let error as PersistError where error == .duplicate {
                        return nil
                    }
                }
                #expect(winners.count == 1)
                #expect(try await bench.makeDriver().get(key: "code \(round)", as: Int.self) == winners.first)
            }
        },
    ]
}

// MARK: - Replacing and removing values
extension PersistContract {
    private static let replacement = [
        PersistContract("A new value replaces the old one, with a new time to live") { bench in
            let driver = try bench.makeDriver()
            try await driver.set(key: "key", value: "first", expires: .seconds(3600))
            try await driver.set(key: "key", value: "second", expires: .seconds(36_000))
            try bench.advance(.seconds(7200))
            #expect(try await driver.get(key: "key", as: String.self) == "second")
            try bench.advance(.seconds(36_000))
            #expect(try await driver.get(key: "key", as: String.self) == nil)
        },
        PersistContract("A new value without a time to live keeps the expiration time of the old one") { bench in
            let driver = try bench.makeDriver()
            try await driver.set(key: "key", value: "first", expires: .seconds(3600))
            try bench.advance(.seconds(2400))
            try await driver.set(key: "key", value: "second")
            let found = try #require(try await driver.getWithTTL(key: "key", as: String.self))
            #expect(found.object == "second")
            #expect(try #require(found.ttl) <= .seconds(1200))
            try bench.advance(.seconds(1201))
            #expect(try await driver.get(key: "key", as: String.self) == nil)
        },
        PersistContract("A new value does not keep the expiration time of an expired one") { bench in
            let driver = try bench.makeDriver()
            try await driver.set(key: "key", value: "first", expires: .seconds(3600))
            try bench.advance(.seconds(3601))
            try await driver.set(key: "key", value: "second")
            let found = try #require(try await driver.getWithTTL(key: "key", as: String.self))
            #expect(found.object == "second")
            #expect(found.ttl == nil)
            try bench.advance(.seconds(36_000))
            #expect(try await driver.get(key: "key", as: String.self) == "second")
        },
        PersistContract("Removing a key without a value has no effect") { bench in
            let driver = try bench.makeDriver()
            try await driver.remove(key: "key")
            #expect(try await driver.get(key: "key", as: String.self) == nil)
        },
    ]
}

// MARK: - Reading values
extension PersistContract {
    private static let reading = [
        PersistContract("Reading a value as another type returns nil and keeps the value") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: Session(user: "ada"))
            #expect(try await driver.get(key: "key", as: String.self) == nil)
            #expect(try await driver.getWithTTL(key: "key", as: [Int].self) == nil)
            #expect(try await driver.get(key: "key", as: Session.self) == Session(user: "ada"))
        },
        PersistContract("A read returns the remaining time to live") { bench in
            let driver = try bench.makeDriver()
            try await driver.create(key: "key", value: true, expires: .seconds(3600))
            try bench.advance(.seconds(1200))
            let found = try #require(try await driver.getWithTTL(key: "key", as: Bool.self))
            #expect(found.object)
            #expect((.zero ... .seconds(2400)).contains(try #require(found.ttl)))
        },
        PersistContract("Keys and values can contain any characters") { bench in
            let driver = try bench.makeDriver()
            let texts = ["", " ", "a:b", "a{b}", "ä/ö", "\n\"\\", "*"]
            for text in texts { try await driver.create(key: "key \(text)", value: text) }
            for text in texts { #expect(try await driver.get(key: "key \(text)", as: String.self) == text) }
        },
    ]
}
#endif
