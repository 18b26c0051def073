// SPDX-License-Identifier: Apache-2.0

import HoldfastMemcached
import HoldfastTestSupport
import HoldfastTesting
import NIOCore
import Synchronization
import Testing

@Suite struct CommandPipelineTests {
    private typealias Pipeline = CommandPipeline<Int>

    private static let greeting = "VERSION 1.6.18\r\nSTAT pid 7\r\nSTAT uptime 10\r\nSTAT time 1000\r\nEND\r\n"

    /// The effects as words, so that they can be compared.
    private func words(_ effects: [Pipeline.Effect]) -> [String] {
        effects.map { effect in
            switch effect {
            case .write(let bytes): "write \(String(buffer: bytes))"
            case .ready: "ready"
            case .close(let error): "close \(error.code)"
            case .resume(let caller, .failure(let error)): "\(caller) fails \(error.code)"
            case .resume(let caller, .success(let answer)):
                "\(caller) gets "
                    + answer.replies.map { $0.value.map { String(buffer: $0) } ?? "\($0.status)" }.joined(
                        separator: ","
                    )
            }
        }
    }

    private func batch(_ commands: MemcachedCommand..., by deadline: NIODeadline = .distantFuture) -> CommandBatch {
        CommandBatch(commands, by: deadline)
    }

    private func open(_ pipeline: inout Pipeline) {
        _ = pipeline.handle(.connected)
        #expect(self.words(pipeline.handle(.received(ByteBuffer(string: Self.greeting)))).first == "ready")
    }

    @Test func `commands wait for the greeting and go out together`() {
        var pipeline = Pipeline(login: (user: "u", password: "p w"), maximumValue: 100)
        pipeline.add(self.batch(.get(MetaGet("a"))), for: 1)
        pipeline.add(self.batch(.delete(MetaDelete("b", cas: 7)), .noOperation), for: 2)
        #expect(self.words(pipeline.handle(.flush)).isEmpty)
        #expect(
            self.words(pipeline.handle(.connected)) == ["write set auth 0 -1 5\r\nu p w\r\nversion\r\nstats\r\n"]
        )
        let effects = self.words(pipeline.handle(.received(ByteBuffer(string: "STORED\r\n" + Self.greeting))))
        #expect(effects == ["ready", "write mg a v c t f\r\nmd b C7\r\nmn\r\n"])
        #expect(
            self.words(pipeline.handle(.received(ByteBuffer(string: "VA 2 c5 t-1 f0\r\nhi\r\nN")))) == ["1 gets hi"]
        )
        #expect(self.words(pipeline.handle(.received(ByteBuffer(string: "F\r\nMN\r\n")))) == ["2 gets notFound,done"])
        #expect(pipeline.count == 0)
    }

    @Test func `bytes can arrive in any parts`() throws {
        let commands: [MemcachedCommand] = [
            .get(MetaGet("a")), .get(MetaGet("b", placeholderLife: 9)), .set(MetaSet("c", value: [1])),
            .statistics("items"),
            .get(MetaGet("d")),
        ]
        let stream =
            "VA 4 c1 t-1 f0\r\n\r\n\r\n\r\nVA 0 c18446744073709551615 t9 f4294967295 W\r\n\r\nSERVER_ERROR out of memory"
            + "\r\nSTAT a b c\r\nSTAT d \r\nEND\r\nEN\r\n"
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<200 {
            var pipeline = Pipeline(maximumValue: 100)
            self.open(&pipeline)
            pipeline.add(CommandBatch(commands, by: .distantFuture), for: 1)
            _ = pipeline.handle(.flush)
            var rest = ByteBuffer(string: stream)
            var results: [Pipeline.Effect] = []
            while let part = rest.readSlice(length: min(rest.readableBytes, Int.random(in: 1...20, using: &generator))),
                part.readableBytes > 0
            { results += pipeline.handle(.received(part)) }
            guard case .resume(1, .success(let answer))? = results.first, results.count == 1 else {
                Issue.record("\(self.words(results))")
                return
            }
            #expect(answer.process.startedAt == 990)
            #expect(answer.process.pid == 7)
            #expect(answer.replies.map(\.status) == [.done, .done, .failed, .done, .notFound])
            #expect(answer.replies[0].value == ByteBuffer(string: "\r\n\r\n"))
            #expect(answer.replies[0].secondsLeft == nil)
            #expect(answer.replies[1].isWon)
            #expect((answer.replies[1].cas, answer.replies[1].clientFlags) == (.max, .max))
            #expect(answer.replies[1].secondsLeft == 9)
            #expect(answer.replies[2].text == "out of memory")
            #expect(answer.replies[3].statistics == ["a": "b c", "d": ""])
        }
    }

    @Test(arguments: [
        "VA 101 c1\r\n", "VA 99999999999999999999999 c1\r\n", "VA -1 c1\r\n", "VA x\r\n", "VA\r\n",
        "VA 1 c1\r\nabc\r\n",
        "HD c\r\n", "HD cx\r\n", "HTTP/1.1 400 Bad Request\r\n", "\n", "x\n", "END\r\n", "+OK\r\n", "EN\r\nEN\r\n",
        "CLIENT_ERROR bad data chunk\r\n", "ERROR\r\n", String(repeating: "a", count: 5000),
        "HD " + String(repeating: "a", count: 5000),
    ])
    func `a nonsensical answer closes the connection`(_ answer: String) {
        var pipeline = Pipeline(maximumValue: 100)
        self.open(&pipeline)
        pipeline.add(self.batch(.get(MetaGet("a"))), for: 1)
        _ = pipeline.handle(.flush)
        let effects = pipeline.handle(.received(ByteBuffer(string: answer)))
        guard case .close(let error)? = effects.last else {
            Issue.record("\(self.words(effects))")
            return
        }
        let lost = self.words(pipeline.handle(.lost(error)))
        #expect(lost == (effects.count == 1 ? ["1 fails \(error.code)"] : []))
    }

    @Test(arguments: [
        ("VERSION 1.6.17\r\nSTAT pid 1\r\nSTAT uptime 1\r\nSTAT time 9\r\nEND\r\n", "refused"),
        ("VERSION 1.6\r\nEND\r\n", "unreadable"), ("VERSION 1.6.21\r\nEND\r\n", "unreadable"),
        ("CLIENT_ERROR unauthenticated\r\n", "refused"), ("ERROR\r\n", "refused"),
    ])
    func `a server that cannot be used is refused at the greeting`(_ greeting: String, code: String) {
        var pipeline = Pipeline(maximumValue: 100)
        _ = pipeline.handle(.connected)
        #expect(self.words(pipeline.handle(.received(ByteBuffer(string: greeting)))) == ["close \(code)"])
    }

    @Test func `a wrong password is reported as such`() {
        var pipeline = Pipeline(login: (user: "u", password: "secret"), maximumValue: 100)
        _ = pipeline.handle(.connected)
        let effects = pipeline.handle(.received(ByteBuffer(string: "CLIENT_ERROR authentication failure\r\n")))
        guard case .close(let error)? = effects.first else {
            Issue.record("\(self.words(effects))")
            return
        }
        #expect(error.code == .refused && error.message.contains("password") && !error.message.contains("secret"))
    }

    @Test func `an answer that is late closes the connection and fails all callers`() {
        var pipeline = Pipeline(maximumValue: 100)
        self.open(&pipeline)
        let start = NIODeadline.uptimeNanoseconds(1000)
        pipeline.add(self.batch(.noOperation, by: start), for: 1)
        pipeline.add(self.batch(.noOperation, by: start + .nanoseconds(5)), for: 2)
        _ = pipeline.handle(.flush)
        #expect(self.words(pipeline.handle(.time(start - .nanoseconds(1)))).isEmpty)
        let effects = pipeline.handle(.time(start))
        #expect(self.words(effects) == ["close unavailable"])
        guard case .close(let error)? = effects.first else { return }
        #expect(self.words(pipeline.handle(.lost(error))) == ["1 fails unavailable", "2 fails unavailable"])
        #expect(pipeline.deadline == nil)
    }

    @Test func `keys are listed one by one`() {
        let keys = Keys()
        var pipeline = Pipeline(maximumValue: 100)
        self.open(&pipeline)
        pipeline.add(self.batch(.listKeys { keys.add($0) }), for: 1)
        _ = pipeline.handle(.flush)
        let effects = pipeline.handle(
            .received(ByteBuffer(string: "OK\r\nkey=a%20b exp=1 la=2\nkey=c exp=-1\nEND\r\n"))
        )
        #expect(self.words(effects) == ["1 gets done"])
        #expect(keys.all == ["a%20b", "c"])
    }

    @Test func `writes are encoded as the protocol describes`() {
        var set = MetaSet("k", value: Array("cd".utf8), clientFlags: 5, life: .seconds(.max), condition: .unchanged(9))
        set.head = Array("ab".utf8)
        var bytes = ByteBuffer()
        MemcachedCommand.set(set).encode(into: &bytes)
        #expect(String(buffer: bytes) == "ms k 4 c F5 T2592000 C9\r\nabcd\r\n")
        bytes.clear()
        MemcachedCommand.set(MetaSet("k", value: [], life: .none, condition: .absent)).encode(into: &bytes)
        #expect(String(buffer: bytes) == "ms k 0 c T-1 ME\r\n\r\n")
    }

    @Test(arguments: ["", " ", "a b", "a\r\nflush_all", "\u{7F}", String(repeating: "k", count: 251)])
    func `keys that the server does not accept are refused before anything is sent`(_ key: String) {
        for command in [MemcachedCommand.get(MetaGet(key)), .set(MetaSet(key, value: [])), .delete(MetaDelete(key))] {
            #expect(throws: MemcachedError.self) { try command.check() }
        }
    }
}

private final class Keys: Sendable {
    private let list = Mutex<[String]>([])
    func add(_ key: Substring) { self.list.withLock { $0.append(String(key)) } }
    var all: [String] { self.list.withLock { $0 } }
}
