// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import NIOCore
import Testing

@Suite
struct PendingCommandsTests {
    private static let soon = NIODeadline.uptimeNanoseconds(1000)
    private static let late = NIODeadline.uptimeNanoseconds(9000)

    @discardableResult
    private static func add(
        _ number: Int,
        to pending: inout PendingCommands<Int>,
        deadline: NIODeadline = soon
    ) -> Bool {
        pending.add(.command { $0.command(["ECHO", String(number)]) }, for: number, by: deadline)
    }

    /// Adds the release of a lock of that number.
    private static func addCall(
        _ number: Int,
        to pending: inout PendingCommands<Int>,
        deadline: NIODeadline = soon
    ) throws {
        let isTaken = pending.add(.call(try Self.call(number)), for: number, by: deadline)
        #expect(isTaken)
    }

    private static func call(_ number: Int) throws -> ScriptCall {
        let key = GrantKey(id: RequestID(high: 1, low: UInt64(number)), resource: Resource("lock\(number)"))
        guard case .call(let call) = LockCommands(prefix: "").release(key).request else {
            throw LockError(.invalidArgument, "a release is no call")
        }
        return call
    }

    /// The parts of each command in a batch.
    private static func commands(_ bytes: ByteBuffer?) -> [[String]] {
        var parts = String(buffer: bytes ?? ByteBuffer()).split(separator: "\r\n").map(String.init)[...]
        var commands: [[String]] = []
        while let count = parts.popFirst().flatMap({ Int($0.dropFirst()) }) {
            commands.append((0..<count).map { parts[parts.startIndex + 2 * $0 + 1] })
            parts = parts.dropFirst(2 * count)
        }
        return commands
    }

    /// The numbers of those who asked; what several asked in one command stands together.
    private static func numbers(_ recipients: [PendingCommands<Int>.Recipient]?) -> [[Int]]? {
        recipients?.map(\.promises)
    }

    private static func bytes(_ numbers: [Int]) -> ByteBuffer {
        var encoder = CommandEncoder(ByteBuffer())
        for number in numbers { encoder.command(["ECHO", String(number)]) }
        return encoder.buffer
    }

    @Test
    func `a batch carries all commands in order`() {
        var pending = PendingCommands<Int>()
        Self.add(1, to: &pending)
        Self.add(2, to: &pending)
        #expect(pending.takeBatch() == Self.bytes([1, 2]))
        #expect(pending.takeBatch() == nil)
        Self.add(3, to: &pending)
        #expect(pending.takeBatch() == Self.bytes([3]))
        #expect(Self.numbers(pending.answered(1)) == [[1]])
        #expect(Self.numbers(pending.answered(2)) == [[2], [3]])
        #expect(pending.answered(1) == nil)
    }

    @Test
    func `calls are commands of their own where keys may be on several servers`() throws {
        var pending = PendingCommands<Int>()
        pending.joinsCalls = false
        try Self.addCall(1, to: &pending)
        #expect(!pending.couldJoin)
        for number in 2...3 { try Self.addCall(number, to: &pending) }
        #expect(pending.couldJoin)
        let commands = Self.commands(pending.takeBatch())
        #expect(commands.map { $0[3] } == ["lock1", "lock2", "lock3"] && commands.allSatisfy { $0[2] == "2" })
        #expect(Self.numbers(pending.answered(3)) == [[1], [2], [3]])
        #expect(!pending.couldJoin)
    }

    @Test
    func `commands that ran out of time before they were sent leave with their bytes`() {
        var pending = PendingCommands<Int>()
        Self.add(1, to: &pending, deadline: Self.soon)
        Self.add(22, to: &pending, deadline: Self.late)
        Self.add(333, to: &pending, deadline: Self.soon)
        Self.add(4, to: &pending, deadline: Self.late)
        #expect(pending.deadlineToWatch() == Self.soon)
        #expect(pending.deadlineToWatch() == nil)
        #expect(pending.expireUnsent(at: Self.soon) == [1, 333])
        #expect(!pending.isOverdue(at: Self.late))
        #expect(pending.takeBatch() == Self.bytes([22, 4]))
        #expect(pending.isOverdue(at: Self.late))
        #expect(pending.expireUnsent(at: Self.late).isEmpty)
        #expect(pending.watchAfter(Self.soon) == Self.late)
        Self.add(5, to: &pending, deadline: Self.soon)
        #expect(pending.deadlineToWatch() == Self.soon)
        #expect(pending.watchAfter(Self.late) == nil)
    }

    @Test
    func `a lost connection takes what was sent, and leaves what was not`() {
        var pending = PendingCommands<Int>()
        Self.add(1, to: &pending)
        _ = pending.takeBatch()
        Self.add(2, to: &pending)
        #expect(pending.connectionLost() == [1])
        #expect(pending.hasUnsent)
        #expect(pending.takeBatch() == Self.bytes([2]))
        #expect(Self.numbers(pending.answered(1)) == [[2]])
        #expect(pending.awaited == 0 && !pending.hasUnsent)
    }

    @Test
    func `a closed pending takes no more`() {
        var pending = PendingCommands<Int>()
        Self.add(1, to: &pending)
        _ = pending.takeBatch()
        Self.add(2, to: &pending)
        #expect(pending.close() == [1, 2])
        let isTaken = Self.add(4, to: &pending)
        #expect(!isTaken)
        #expect(pending.takeBatch() == nil)
    }

    @Test
    func `calls of one script are one command, and who called alone has one of its own`() throws {
        var pending = PendingCommands<Int>()
        for number in 1...3 { try Self.addCall(number, to: &pending) }
        let hash = LockScripts.release.hash
        let together = Self.commands(pending.takeBatch())
        #expect(together.map { $0.prefix(3) } == [["EVALSHA", hash, "6"]])
        #expect(together.first?.dropFirst(3).prefix(4) == ["lock1", "hf:{lock1}:h", "lock2", "hf:{lock2}:h"])
        #expect(together.first?.count == 3 + 3 * 3)
        #expect(Self.numbers(pending.answered(1)) == [[1, 2, 3]])
        try Self.addCall(4, to: &pending)
        let alone = Self.commands(pending.takeBatch())
        #expect(alone == [["EVALSHA", hash, "2", "lock4", "hf:{lock4}:h", RequestID(high: 1, low: 4).secret]])
        #expect(Self.numbers(pending.answered(1)) == [[4]])
    }

    @Test
    func `a call does not overtake a command that came before, nor is it overtaken`() throws {
        var pending = PendingCommands<Int>()
        try Self.addCall(1, to: &pending)
        try Self.addCall(2, to: &pending)
        Self.add(3, to: &pending)
        try Self.addCall(4, to: &pending)
        let commands = Self.commands(pending.takeBatch())
        #expect(commands.map(\.first) == ["EVALSHA", "ECHO", "EVALSHA"])
        #expect(Self.numbers(pending.answered(3)) == [[1, 2], [3], [4]])
    }

    @Test
    func `calls that are one command leave with the first that ran out of time`() throws {
        var pending = PendingCommands<Int>()
        try Self.addCall(1, to: &pending, deadline: Self.late)
        try Self.addCall(2, to: &pending, deadline: Self.soon)
        Self.add(3, to: &pending, deadline: Self.late)
        #expect(pending.expireUnsent(at: Self.soon) == [1, 2])
        #expect(pending.takeBatch() == Self.bytes([3]))
    }

    @Test
    func `a command is for so many locks at most`() throws {
        var pending = PendingCommands<Int>()
        for number in 0..<70 { try Self.addCall(number, to: &pending) }
        #expect(Self.commands(pending.takeBatch()).count == 3)
        #expect(Self.numbers(pending.answered(3)) == [Array(0..<32), Array(32..<64), Array(64..<70)])
    }

    @Test
    func `over random steps each command leaves exactly once`() throws {
        var generator = SystemRandomNumberGenerator()
        for _ in 0..<Trials.count(quick: 100, thorough: 300) {
            var pending = PendingCommands<Int>()
            var next = 0
            var left: [Int] = []
            for _ in 0..<100 {
                switch Int.random(in: 0..<6, using: &generator) {
                case 0, 1:
                    let deadline = Bool.random(using: &generator) ? Self.soon : Self.late
                    if Bool.random(using: &generator) {
                        Self.add(next, to: &pending, deadline: deadline)
                    } else {
                        try Self.addCall(next, to: &pending, deadline: deadline)
                    }
                    next += 1
                case 2: _ = pending.takeBatch()
                case 3: left += pending.answered(min(2, pending.awaited))?.flatMap(\.promises) ?? []
                case 4: left += pending.expireUnsent(at: Self.soon)
                default: if Bool.random(using: &generator) { left += pending.connectionLost() }
                }
            }
            left += pending.close()
            #expect(left.sorted() == Array(0..<next))
        }
    }

    @Test
    func `no other call overtakes a release, even if its command is full first`() throws {
        let script = RedisScript("return 1", keys: 2, arguments: 0, isBatchable: true)
        let other = ScriptCall(script, keys: LockCommands(prefix: "").keys(of: "a"), isCluster: false) { _ in }
        for count in [2, 32] {
            var pending = PendingCommands<Int>()
            for number in 1...count {
                _ = pending.add(.call(other), for: number, by: Self.soon)
                if number == 1 { try Self.addCall(0, to: &pending) }
            }
            #expect(Self.commands(pending.takeBatch()).map { $0[1] } == [LockScripts.release.hash, script.hash])
        }
    }
}
