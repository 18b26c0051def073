// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import NIOCore
import Testing

@testable import HoldfastRequestClient

@Suite struct RequestPipelineTests {
    /// A protocol of words: the server says `ok` for the login, `bye`, or the number of a request.
    private struct Words: ClientProtocol {
        static var heartbeat: String? { "ping" }

        func start() -> [ClientEffect<Int64>] { [] }

        func receive(_ bytes: ByteBuffer) -> [ClientEffect<Int64>] {
            String(buffer: bytes).split(separator: " ").map { word in
                if let number = Int64(word) { return .reply(number, number: number) }
                return word == "ok" ? .ready : .close(CacheError(.tierUnavailable, "bye"))
            }
        }

        func encode(_ request: String, number: Int64, into buffer: inout ByteBuffer) throws(CacheError) {
            guard request != "huge" else { throw CacheError(.invalidArgument, "too large") }
            buffer.writeString("\(request)\(number)")
        }
    }

    private final class Driver {
        typealias Pipeline = RequestPipeline<Words, String>

        private var pipeline = Pipeline(
            Words(),
            timeout: .seconds(2),
            timeoutError: CacheError(.tierUnavailable, "late"),
            now: .uptimeNanoseconds(0)
        )
        /// The second of the last request for a timer.
        private(set) var wakesAt: UInt64 = 0

        func handle(_ event: Pipeline.Event) -> [String] {
            self.pipeline.handle(event).compactMap { effect -> String? in
                switch effect {
                case .secure, .ready, .announce: return nil
                case .wake(let deadline):
                    self.wakesAt = deadline.uptimeNanoseconds / 1_000_000_000
                    return nil
                case .write(let bytes): return "write \(String(buffer: bytes))"
                case .resume(let caller, .success(let replies)): return "\(caller) gets \(replies)"
                case .resume(let caller, .failure(let error)):
                    return "\(caller) fails: \((error as? CacheError)?.message ?? "unsent")"
                case .close(let error): return "close: \(error.message)"
                }
            }
        }

        func send(_ requests: String..., as caller: String, by second: Int64 = 2) -> [String] {
            self.handle(.send(requests, caller, deadline: .uptimeNanoseconds(0) + .seconds(second)))
        }

        func hear(_ words: String) -> [String] { self.handle(.received(ByteBuffer(string: words))) }

        func time(_ second: Int64) -> [String] { self.handle(.time(.uptimeNanoseconds(0) + .seconds(second))) }

        func lose() -> [String] { self.handle(.lost(CacheError(.tierUnavailable, "lost"))) }
    }

    @Test func `calls wait for the login, and replies arrive in any order`() {
        let driver = Driver()
        #expect(driver.send("a", "b", as: "A") == [])
        #expect(driver.hear("ok") == ["write a1b2"])
        #expect(driver.send("c", "huge", as: "B") == ["B fails: too large"])
        #expect(driver.send("c", as: "C") == ["write c3"])
        #expect(driver.hear("2 2 9 3 1") == ["C gets [3]", "A gets [1, 2]"])
    }

    @Test func `only a call that was not sent can go to another server`() {
        let (waiting, ready) = (Driver(), Driver())
        _ = waiting.send("a", as: "A")
        #expect(waiting.time(2) == ["close: late"])
        #expect(waiting.lose() == ["A fails: unsent"])
        _ = ready.hear("ok") + ready.send("a", as: "A")
        #expect(ready.hear("bye 1") == ["close: bye"])
        #expect(ready.lose() == ["A fails: lost"])
        #expect(ready.lose() == [])
    }

    @Test func `a late call fails alone while the server answers others`() {
        let driver = Driver()
        _ = driver.hear("ok") + driver.send("a", as: "A") + driver.send("b", as: "B")
        _ = driver.hear("2") + driver.send("c", as: "C", by: 3)
        #expect(driver.time(2) == ["A fails: late"])
        #expect(driver.wakesAt == 3)
        #expect(driver.time(3) == ["close: late"])
    }

    @Test func `an idle connection gets heartbeats, and is closed without an answer`() {
        let driver = Driver()
        _ = driver.handle(.connected) + driver.hear("ok")
        #expect(driver.wakesAt == 10)
        #expect(driver.time(10) == ["write ping1"])
        #expect(driver.hear("1") == [])
        #expect(driver.time(20) == ["write ping2"])
        #expect(driver.time(30) == ["close: late"])
    }
}
