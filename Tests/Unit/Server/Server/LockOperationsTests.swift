// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastAccess
import HoldfastCore
import HoldfastSystem
import Synchronization
import Testing

@testable import HoldfastServer

/// The operations of the API, without HTTP.
@Suite("Locks of clients")
struct LockOperationsTests {
    private static let caller = Caller(client: .local, address: "10.0.1.9", program: "curl")

    /// The members of an answer that the tests look at.
    private struct Answer: Decodable {
        struct Result: Decodable {
            let name: String
            let result: String
        }
        let state: String?
        let request: String?
        let fencingToken: String?
        let expiresInS: Double?
        let position: Int?
        let results: [Result]?
    }

    private static func body<Body: Decodable>(_ json: String, as type: Body.Type = Body.self) throws -> Body {
        try JSONDecoder().decode(type, from: Data(json.utf8))
    }

    private static func read(_ object: JSONObject) throws -> Answer {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        return try decoder.decode(Answer.self, from: Data(JSONValue.object(object).text.utf8))
    }

    private static func acquire(_ json: String, from operations: LockOperations) async throws -> (Int, Answer) {
        let answer = try await operations.acquire(try Self.body(json), for: Self.caller)
        return (answer.status, try Self.read(answer.body))
    }

    @Test func `a repeated request gets the same lock, and another one is told who holds it`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let id = "0b2c8f7e-3a53-4d0c-9c9e-5f3f6d2a7b11"
            let first = try await Self.acquire(#"{"name":"a","request":"\#(id)","lease":"30s"}"#, from: operations)
            #expect(first.0 == 200 && first.1.state == "held")
            #expect(first.1.request == id.filter { $0 != "-" })
            #expect((25...30).contains(try #require(first.1.expiresInS)))

            let again = try await Self.acquire(#"{"name":"a","request":"\#(id)"}"#, from: operations)
            #expect(again.1.fencingToken == first.1.fencingToken)

            let problem = await #expect(throws: Problem.self) {
                try await Self.acquire(#"{"name":"a"}"#, from: operations)
            }
            #expect(problem?.status == 409 && problem?.code == "busy")
            let text = JSONValue.object(problem?.json ?? [:]).text
            #expect(text.contains("\"program\":\"curl\",\"host\":\"10.0.1.9\""))
        }
    }

    @Test func `a request keeps its place between two calls, and gets the lock in the second one`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let holder = try await Self.acquire(#"{"name":"a"}"#, from: operations).1
            let waiting = #"{"name":"a","request":"\#(String(repeating: "1", count: 32))","wait":0.01}"#
            let place = try await Self.acquire(waiting, from: operations)
            #expect(place.0 == 202 && place.1.position == 1)

            let holds = try Self.body(
                #"{"holds":[{"name":"a","request":"\#(holder.request ?? "")"}]}"#,
                as: HoldsBody.self
            )
            for _ in 0..<2 {
                let released = try await operations.release(holds, for: Self.caller)
                #expect(try Self.read(released.body).results?.map(\.result) == ["released"])
            }
            let granted = try await Self.acquire(waiting, from: operations)
            #expect(granted.0 == 200)
            #expect(UInt64(granted.1.fencingToken ?? "") ?? 0 > UInt64(holder.fencingToken ?? "") ?? 0)
        }
    }

    @Test func `a request that waits can be released, and the next one need not wait for it`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let holder = try await Self.acquire(#"{"name":"a"}"#, from: operations).1.request ?? ""
            let waiting = String(repeating: "3", count: 32)
            _ = try await Self.acquire(#"{"name":"a","request":"\#(waiting)","wait":0.01}"#, from: operations)
            for (id, result) in [(waiting, "withdrawn"), (holder, "released")] {
                let body = try Self.body(#"{"holds":[{"name":"a","request":"\#(id)"}]}"#, as: HoldsBody.self)
                let answer = try await operations.release(body, for: Self.caller)
                #expect(try Self.read(answer.body).results?.map(\.result) == [result])
            }
            #expect(try await locks.status(of: "a").isFree)
        }
    }

    @Test func `one lost lock among several makes the whole answer an error`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let held = try await Self.acquire(#"{"name":"a"}"#, from: operations).1
            let lost = String(repeating: "2", count: 32)
            let body = try Self.body(
                #"{"lease":30,"holds":[{"name":"a","request":"\#(held.request ?? "")"},{"name":"b","request":"\#(lost)"}]}"#,
                as: HoldsBody.self
            )
            let problem = await #expect(throws: Problem.self) { try await operations.renew(body, for: Self.caller) }
            #expect(problem?.status == 410)
            #expect(try Self.read(problem?.json ?? [:]).results?.map(\.result) == ["renewed", "lost"])
        }
    }

    @Test func `a lock that is taken away ends, and its request gets no other one`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let held = try await Self.acquire(#"{"name":"a"}"#, from: operations).1
            let answer = try await operations.revoke(
                try Self.body(#"{"name":"a","force":true,"reason":"stuck"}"#),
                for: Self.caller
            )
            #expect(answer.status == 200)
            let problem = await #expect(throws: Problem.self) {
                try await Self.acquire(#"{"name":"a","request":"\#(held.request ?? "")"}"#, from: operations)
            }
            #expect(problem?.status == 410 && problem?.code == "ended")
        }
    }

    @Test func `a deadlock between clients ends with an error for one of them`() async throws {
        var configuration = LockServiceConfiguration()
        configuration.deadlocks = .detect(after: .milliseconds(10))
        try await withLockService(store: MemoryStore(), configuration: configuration) { locks in
            let operations = LockOperations(locks: locks)
            let outcomes = try await withThrowingTaskGroup(of: Int.self) { group in
                for (own, other) in [("a", "b"), ("b", "a")] {
                    let held = try await Self.acquire(#"{"name":"\#(own)","owner":"\#(own)"}"#, from: operations).1
                    let wait = """
                        {"name":"\(other)","owner":"\(own)","holding":["\(held.request ?? "")"],"wait":50}
                        """
                    group.addTask {
                        do { return try await Self.acquire(wait, from: operations).0 } catch let error as LockError {
                            // The victim gives up its own lock, so that the other one goes on.
                            let hold = #"{"holds":[{"name":"\#(own)","request":"\#(held.request ?? "")"}]}"#
                            _ = try await operations.release(try Self.body(hold), for: Self.caller)
                            return Problem(error).status
                        }
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(outcomes.sorted() == [200, 409])
        }
    }

    @Test func `renewals are counted, and each loss once, but not a renewal after a release`() async throws {
        final class Counts: LockObserver {
            let events = Mutex<[String]>([])

            func observe(_ event: LockEvent) {
                switch event {
                case .renewed(let counts): self.events.withLock { $0.append("\(counts.renewed) of 1 renewed") }
                case .lost(let grant, _, _): self.events.withLock { $0.append("\(grant.resource.name) lost") }
                default: break
                }
            }
        }
        let counts = Counts()
        try await withLockService(store: MemoryStore(), observer: counts) { locks in
            let operations = LockOperations(locks: locks)
            func take(_ name: String) async throws -> HoldsBody {
                let id = try await Self.acquire(#"{"name":"\#(name)"}"#, from: operations).1.request ?? ""
                return try Self.body(#"{"lease":30,"holds":[{"name":"\#(name)","request":"\#(id)"}]}"#)
            }
            let (a, b, c) = (try await take("a"), try await take("b"), try await take("c"))
            _ = try await operations.renew(a, for: Self.caller)
            _ = try await operations.release(c, for: Self.caller)
            for name in ["a", "b"] { _ = try await locks.forceRelease(try Resource(name)) }
            for holds in [a, c] { _ = try? await operations.renew(holds, for: Self.caller) }
            let never: HoldsBody = try Self.body(
                #"{"holds":[{"name":"d","request":"0b2c8f7e3a534d0c9c9e5f3f6d2a7b11"}]}"#
            )
            for holds in [a, b, never] { _ = try? await operations.release(holds, for: Self.caller) }
        }
        let expected = ["1 of 1 renewed", "0 of 1 renewed", "a lost", "0 of 1 renewed", "b lost"]
        #expect(counts.events.withLock { $0 } == expected)
    }

    @Test func `a request that holds a shared lock is not told that it holds an exclusive one`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let members = #""name":"a","request":"0b2c8f7e3a534d0c9c9e5f3f6d2a7b11""#
            _ = try await Self.acquire(#"{\#(members),"mode":"shared"}"#, from: operations)
            let problem = await #expect(throws: Problem.self) {
                try await Self.acquire("{\(members)}", from: operations)
            }
            #expect(problem?.status == 422)
            let holders = try await locks.holders(of: "a")
            #expect(holders.map(\.mode) == [.shared])
        }
    }

    @Test func `only callers with the permission for a name can lock it`() async throws {
        try await withLockService(store: MemoryStore()) { locks in
            let operations = LockOperations(locks: locks)
            let ci = Caller(
                client: AccessClient(name: "ci", rules: [AccessRule(.locker, locks: ["ci/*"])]),
                address: "",
                program: "curl"
            )
            let own = try await operations.acquire(try Self.body(#"{"name":"ci/deploy"}"#), for: ci)
            #expect(own.status == 200)
            let problem = await #expect(throws: Problem.self) {
                try await operations.acquire(try Self.body(#"{"name":"other"}"#), for: ci)
            }
            #expect(problem?.status == 403)
        }
    }

    @Test(
        "A wrong member is named",
        arguments: [
            (#"{}"#, "name"), (#"{"name":1}"#, "name"), (#"{"name":""}"#, "empty"), (#"{"name":"a{"}"#, "brace"),
            (#"{"name":"a","leese":1}"#, "leese"), (#"{"name":"a","lease":"1 week"}"#, "lease"),
            (#"{"name":"a","lease":-1}"#, "lease"), (#"{"name":"a","wait":true}"#, "wait"),
            (#"{"name":"a","mode":"write"}"#, "mode"), (#"{"name":"a","request":"canary"}"#, "request"),
            (#"{"name":"a","holding":["x"]}"#, "holding"), (#"[]"#, "object"),
        ]
    )
    func wrongMember(_ json: String, _ word: String) throws {
        let problem = #expect(throws: Problem.self) { try Self.body(json, as: AcquireBody.self) }
        #expect(problem?.status == 422)
        #expect(problem?.detail.contains(word) == true, "\(problem?.detail ?? "")")
        #expect(problem?.detail.contains("canary") == false)
    }
}

@Suite("The limit of long calls")
struct PlacesTests {
    @Test func `one client gets half of the slots, and each slot is free again`() throws {
        let limiter = ConcurrencyLimiter(capacity: 4)
        let own = [try limiter.take(for: "a"), try limiter.take(for: "a")]
        #expect(throws: Problem.self) { try limiter.take(for: "a") }
        let others = [try limiter.take(for: "b"), try limiter.take(for: "c")]
        #expect(throws: Problem.self) { try limiter.take(for: "d") }
        own[0].release()
        own[0].release()
        _ = try limiter.take(for: "a")
        _ = try limiter.take(for: "d")
        #expect(others.count == 2)
    }
}
