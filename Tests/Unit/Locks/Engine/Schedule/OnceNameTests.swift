// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import Holdfast

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("The names of `once`", .timeLimit(.minutes(15)))
struct OnceNameTests {
    private final class Order {}
    private actor Account {}
    private final class Invoice: CustomStringConvertible { let description = "invoice 7" }
    private enum Kind { case refund }
    private struct Wrapper<Value> { let value: Value }
    private struct Key {
        let tenant: Int
        let region: String?
    }

    private static let missing: String? = nil

    private static var ambiguous: [Resource] {
        let nested: Int?? = .some(nil)
        let base: Resource = "m-\(Self.missing)"
        return [
            "m/\(Self.missing)", "m/\(nested)", "m/\(Self.missing as Any)", "m/\([Self.missing])",
            "{m}/\(Self.missing)",
            "m/\(Wrapper(value: Self.missing))", "\(base)/send", "m/\(Order())", "m/\(Optional(Order()))",
            "m/\([Order()])",
            "m/\(Account())", "m/\(Wrapper(value: Order()))", "m/\(Data([1, 2]))",
            "m/\("")", "m:\(""):send", "m/\([UInt8]())", "m/\(Date(timeIntervalSince1970: 0.5))",
            "m/\("a%7Bb%7D")", "m/\("%0A%25")", "\("%")",
            "\(Resource(escaping: String(repeating: "x", count: 600)).name)",
        ]
    }

    private static var distinct: [Resource] {
        let escaped: Resource = "{n}"
        return [
            "m/\(Optional(7))", "m/\("nil")", "m/\(UUID(uuid: (1, 2, 3, 4, 5, 6, 7, 8, 9, 0, 1, 2, 3, 4, 5, 6)))",
            "m/\(Invoice())",
            "m/\(Kind.refund)", "m/\(Wrapper(value: 7))", "m/\(Key(tenant: 1, region: nil))", "m/\([1, 2])", "m/\(1.5)",
            "m/\("16 bytes"[...])", "m/\("a{b}")", "m/\("a%20b")", "m/\("50%")", "m/\("%7B%22a%22%7D")", "m/\("%25")",
            "\(escaped)/send", "m/\("")x", "m/y\("")", "m/\(Date(timeIntervalSince1970: 0))",
            "m/\(Resource(escaping: "c%7Bd%7D"))", "m/\(String(repeating: "x", count: 600))", "\("")",
        ]
    }

    @Test func `a name that other work can have too is refused, and still names a lock`() throws {
        try Bench.run { bench in
            for name in Self.ambiguous {
                let code = await lockErrorCode { try await bench.locks.once(name, keptFor: .seconds(60)) { _ in } }
                #expect(code == .invalidResource, "\(name)")
                let locked = try await bench.locks.withLock(name) { $0.resource.name }
                #expect(locked == name.name)
            }
            #expect(try await bench.isAllFree())
        }
    }

    @Test func `all other names run once`() throws {
        try Bench.run { bench in
            for expected in [true, nil] {
                for name in Self.distinct {
                    let result = try await bench.locks.once(name, keptFor: .seconds(60)) { _ in true }
                    #expect(result == expected, "\(name)")
                }
            }
        }
    }

    @Test func `a name that looks escaped is accepted from the initializer that refuses its twin`() throws {
        try Bench.run { bench in
            let text = "a%7Bb%7D"
            let name = try Resource(text)
            #expect(try await bench.locks.once(name, keptFor: .seconds(60)) { _ in true } == true)
        }
    }
}
