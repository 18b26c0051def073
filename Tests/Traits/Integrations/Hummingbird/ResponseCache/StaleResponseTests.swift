// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Foundation
import HTTPTypes
import Holdfast
import HoldfastCache
import HoldfastWeb
import HoldfastHummingbird
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Testing

@Suite("Response cache: errors, stale responses and several processes", .timeLimit(.minutes(5)))
struct StaleResponseTests {
    private struct Broken: Error {}

    @Test("while one request renews a stale response, the others get the stale one without waiting")
    func staleWhileRevalidate() async throws {
        let server = try PageServer { $0.staleWhileRevalidate = .seconds(30) }
        let handler = PageHandler.numbers()
        try await server.run(handler) { client async throws in
            #expect(try await client.get("/a").text == "1")
            server.clock.advance(by: .seconds(70))
            handler.close()
            async let new = client.get("/a")
            try await eventually { handler.calls == 2 }
            for _ in 0..<10 {
                let old = try await client.get("/a")
                #expect(old.text == "1" && old.cacheStatus == "holdfast;hit;ttl=-10")
            }
            handler.open()
            #expect(try await new.text == "2")
            #expect(try await client.get("/a").text == "2")
            #expect(handler.calls == 2)
        }
    }

    @Test("in a cached group, no request waits while a response is renewed")
    func background() async throws {
        let server = try PageServer { $0.staleWhileRevalidate = .seconds(30) }
        let handler = PageHandler.numbers()
        let router = Router()
        let cache = ResponseCache<BasicRequestContext>(server.pages) { $0.now = server.now }
        router.group("pages", cachedBy: cache).get(":name") { request, _ in try await handler.respond(to: request) }
        let application = Application(router: router)
        try await withCacheService(server.caches) { _ in
            try await application.test(.router) { client async throws in
                #expect(try await client.get("/pages/a").cacheStatus == "holdfast;fwd=miss;stored")
                server.clock.advance(by: .seconds(70))
                handler.close()
                for _ in 0..<10 { #expect(try await client.get("/pages/a").text == "1") }
                try await eventually { handler.calls == 2 }
                handler.open()
                try await eventually { try await client.get("/pages/a").text == "2" }
                #expect(handler.calls == 2)
            }
        }
    }

    @Test("a response is renewed before it expires if refresh-ahead is set")
    func refreshAhead() async throws {
        let server = try PageServer { $0.refreshAhead = .after(fraction: 0.5) }
        let handler = PageHandler.numbers()
        try await server.run(handler) { client async throws in
            for _ in 0..<3 { #expect(try await client.get("/a").text == "1") }
            server.clock.advance(by: .seconds(40))
            #expect(try await client.get("/a").text == "2")
            server.clock.advance(by: .seconds(1))
            #expect(try await client.get("/a").cacheStatus == "holdfast;hit;ttl=59")
            #expect(handler.calls == 2)
        }
    }

    @Test("a stale response replaces server errors, but no client errors")
    func staleIfError() async throws {
        let server = try PageServer { $0.staleIfError = .seconds(3600) }
        let handler = PageHandler { request, number in
            switch number {
            case 1, 5: return Response(status: .ok, body: .init(text: "\(number)"))
            case 2: throw Broken()
            case 3: return Response(status: .badGateway)
            default: throw HTTPError(.notFound)
            }
        }
        try await server.run(handler) { client async throws in
            #expect(try await client.get("/a").text == "1")
            server.clock.advance(by: .seconds(70))
            for _ in 2...3 {
                let old = try await client.get("/a")
                #expect(old.text == "1" && old.cacheStatus == "holdfast;hit;ttl=-10")
            }
            #expect(try await client.get("/a").status == .notFound)
            #expect(try await client.get("/a").text == "5")
        }
    }

    @Test("without a stale response, all waiting requests get the error, and the next request runs the handler again")
    func errors() async throws {
        let server = try PageServer()
        let handler = PageHandler { _, number in
            guard number > 1 else { throw HTTPError(.serviceUnavailable) }
            return Response(status: .ok, body: .init(text: "\(number)"))
        }
        try await server.run(handler) { client async throws in
            handler.close()
            let statuses = try await withThrowingTaskGroup(of: HTTPResponse.Status.self) { group in
                for _ in 0..<10 { group.addTask { try await client.get("/a").status } }
                try await eventually { server.pages.statistics().joins == 9 }
                handler.open()
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(statuses == Array(repeating: .serviceUnavailable, count: 10))
            #expect(try await client.get("/a").text == "2")
        }
    }

    @Test("the lifetime in the headers of a response overrides the time to live of the cache")
    func ownTTL() async throws {
        let server = try PageServer()
        let headers: HTTPFields = [.cacheControl: "public, S-MaxAge=\"10\", max-age=300, stale-while-revalidate=5"]
        let handler = PageHandler.numbers(headers: headers)
        try await server.run(handler) { client async throws in
            #expect(try await client.get("/a").text == "1")
            server.clock.advance(by: .seconds(9))
            #expect(try await client.get("/a").cacheStatus == "holdfast;hit;ttl=1")
            server.clock.advance(by: .seconds(1))
            #expect(try await client.get("/a").text == "2")
        }
    }

    @Test("requests that wait for a cancelled request still get a response")
    func cancelled() async throws {
        let (server, handler) = (try PageServer(), PageHandler.numbers())
        try await server.run(handler) { client async throws in
            handler.close()
            let first = Task { try await client.get("/a") }
            try await eventually { handler.calls == 1 }
            async let second = client.get("/a")
            try await eventually { server.pages.statistics().joins == 1 }
            first.cancel()
            handler.open()
            let text = try await second.text
            #expect(text == "1" || text == "2")
            _ = await first.result
            #expect(try await client.get("/a").cacheStatus.hasPrefix("holdfast;hit"))
        }
    }

    @Test func `what the handler of a cancelled request returns is not stored`() async throws {
        let server = try PageServer()
        let (calls, call) = AsyncStream.makeStream(of: Void.self)
        let router = Router()
        router.add(middleware: ResponseCache<BasicRequestContext>(server.pages))
        router.get("a") { _, _ -> String in
            guard case .enqueued = call.yield() else { return "whole" }
            call.finish()
            try? await Task.sleep(for: .seconds(600))
            return "part"
        }
        let application = Application(router: router)
        try await withCacheService(server.caches) { _ in
            try await application.test(.router) { client async throws in
                let first = Task { try await client.get("/a") }
                for await _ in calls {}
                first.cancel()
                _ = await first.result
                #expect(try await client.get("/a").text == "whole")
            }
        }
        #expect(server.pages.statistics().loadFailures == 0)
    }

    @Test("requests are handled without the cache if it is not running")
    func notRunning() async throws {
        let clock = ManualClock()
        let caches = try CacheService(clock: clock)
        let handler = PageHandler.numbers()
        let cache = ResponseCache<BasicRequestContext>(try caches.responses("pages"))
        try await withCacheService(caches) { _ in }
        try await PageServer.application(cache, handler).test(.router) { client async throws in
            let response = try await client.get("/a")
            #expect(response.text == "1" && response.cacheStatus == "holdfast;fwd=bypass;detail=notRunning")
        }
    }

    @Test("only one request in all processes runs the handler")
    func processes() async throws {
        // The clock of the caches does not advance, so that nothing times out on a busy machine.
        let (store, clock) = (MemoryStore(), ManualClock())
        let (tier, bus) = (MemoryCacheTier(clock: clock), MemoryCacheBus(clock: clock))
        let handler = PageHandler.numbers()
        handler.close()
        let waiting = Waiting()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<3 {
                group.addTask {
                    try await withLockService(store: store) { locks in
                        let caches = try CacheService(tier: tier, bus: bus, locks: locks, clock: clock)
                        // Longer than any pause of a busy machine.
                        let pages = try caches.sharedResponses("pages") { $0.loadLease = .seconds(600) }
                        let cache = ResponseCache<BasicRequestContext>(pages)
                        try await withCacheService(caches) { _ in
                            try await PageServer.application(cache, handler).test(.router) { client async throws in
                                waiting.add()
                                let response = try await client.get("/a")
                                #expect(response.text == "1" && response.headers[.eTag] != nil)
                            }
                        }
                    }
                }
            }
            try await eventually { waiting.count == 3 && handler.calls == 1 }
            handler.open()
            try await group.waitForAll()
        }
        #expect(handler.calls == 1)
    }
}
#endif
