// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Sending changes together.
@Suite("Changes that go to ZooKeeper together")
struct OutboxTests {
    private static func delete(_ number: UInt) -> Outbox.Change {
        Outbox.Change(number: number, path: "/locks/\(number)/node", kind: .delete)
    }

    private static func create(_ number: UInt, below parent: String, bytes: Int = 10) -> Outbox.Change {
        let data = [UInt8](repeating: 1, count: bytes)
        return Outbox.Change(
            number: number,
            path: "\(parent)/node-",
            kind: .create(data: data, parent: parent, list: number + 1000)
        )
    }

    /// What is sent, as the numbers of the changes.
    private static func next(_ outbox: inout Outbox, isUrgent: Bool = false) -> [UInt]? {
        switch outbox.next(isUrgent: isUrgent) {
        case .alone(let change): [change.number]
        case .together(let changes): changes.map(\.number)
        case nil: nil
        }
    }

    /// An outbox with as many unanswered requests as may be.
    private static func busy(knowing parents: [String] = []) -> Outbox {
        var outbox = Outbox()
        for number in 0..<UInt(Outbox.width) {
            outbox.add(self.delete(900 + number))
            _ = outbox.next(isUrgent: false)
        }
        for parent in parents {
            outbox.add(self.delete(999))
            _ = outbox.next(isUrgent: true)
            outbox.completed(parent)
        }
        return outbox
    }

    @Test
    func `a parent is created ahead only if it is unknown and the session is not busy`() {
        var outbox = Self.busy(knowing: ["/locks/known"])
        #expect(!outbox.shouldCreate(parent: "/locks/new"))
        outbox.completed()
        #expect(outbox.shouldCreate(parent: "/locks/new"))
        #expect(!outbox.shouldCreate(parent: "/locks/known"))
    }

    @Test
    func `a change goes at once and alone while there is little to do`() {
        var outbox = Outbox()
        for number in 0..<UInt(Outbox.width) {
            outbox.add(Self.delete(number))
            let sent = Self.next(&outbox)
            #expect(sent == [number])
        }
        outbox.add(Self.delete(50))
        let held = Self.next(&outbox)
        #expect(held == nil)
    }

    @Test
    func `a change passes at once only while there is little to do and nothing before it`() {
        var outbox = Outbox()
        for _ in 0..<Outbox.width {
            let passes = outbox.admits()
            #expect(passes)
        }
        let isFull = !outbox.admits()
        #expect(isFull)
        outbox.add(Self.delete(1))
        outbox.completed()
        outbox.completed()
        // Whoever was before it has to be sent first.
        let overtakes = outbox.admits()
        #expect(!overtakes)
        let sent = Self.next(&outbox)
        #expect(sent == [1])
        let passes = outbox.admits()
        #expect(passes)
        let isFullAgain = !outbox.admits()
        #expect(isFullAgain)
    }

    @Test
    func `what the library has completed is told after its caller, and what was answered otherwise is not`() throws {
        let told = Cell<[String]>([])
        let handle = Handle(usesCreatorACL: false) { event in
            if case .answered = event { told.value.append("session") }
        }
        defer { handle.close() }
        let table = CallbackTable.shared
        func enter() throws -> UInt {
            let call = CallbackTable.Call(
                handle: handle.number,
                sentAt: .now,
                reach: .leader,
                deadline: .now,
                onReply: { told.value.append("caller \($0.code.rawValue)") },
                onCompletion: { told.value.append("handle \($0.code.rawValue)") }
            )
            return try #require(table.add(call))
        }
        table.complete(try enter(), with: CallReply(code: .ok))
        #expect(told.value == ["session", "caller 0", "handle 0"])
        told.value = []
        table.complete(try enter(), with: CallReply(code: .ok), isAnswer: false)
        table.fail(try enter(), with: .notConnected)
        #expect(told.value == ["caller 0", "caller -1002"])
        told.value = []
        let late = try enter()
        table.endLate(on: handle.number, at: .now)
        #expect(told.value == ["caller -1001"])
        // Nobody waits, but it was sent, and counts as unanswered until now.
        table.complete(late, with: CallReply(code: .noNode))
        #expect(told.value == ["caller -1001", "session", "handle -101"])
        #expect(table.pending(on: handle.number) == 0)
    }

    @Test
    func `what gathered while all were busy goes together, in its order, when one is answered`() {
        var outbox = Self.busy()
        for number in 0..<10 as Range<UInt> { outbox.add(Self.delete(number)) }
        outbox.completed()
        let sent = Self.next(&outbox)
        #expect(sent == Array(0..<10))
        let more = Self.next(&outbox)
        #expect(more == nil)
    }

    @Test
    func `what has to come before a call is sent before it, however busy the servers are`() {
        var outbox = Self.busy()
        outbox.add(Self.delete(1))
        outbox.add(Self.delete(2))
        let sent = Self.next(&outbox, isUrgent: true)
        #expect(sent == [1, 2])
    }

    @Test
    func `two nodes of one lock are never made by one transaction, whose number is their token`() {
        var outbox = Self.busy(knowing: ["/a", "/b", "/c"])
        for (number, parent) in ["/a", "/b", "/c", "/a", "/b"].enumerated() {
            outbox.add(Self.create(UInt(number), below: parent))
        }
        outbox.add(Self.create(5, below: "/c"))
        let first = Self.next(&outbox, isUrgent: true)
        let second = Self.next(&outbox, isUrgent: true)
        #expect(first == [0, 1, 2])
        #expect(second == [3, 4, 5])
    }

    @Test
    func `a node whose parent may be missing fails nothing but itself`() {
        var outbox = Self.busy(knowing: ["/a", "/b", "/c", "/d"])
        for (number, parent) in ["/a", "/b", "/c", "/new", "/d"].enumerated() {
            outbox.add(Self.create(UInt(number), below: parent))
        }
        let first = Self.next(&outbox, isUrgent: true)
        let second = Self.next(&outbox, isUrgent: true)
        let third = Self.next(&outbox, isUrgent: true)
        #expect(first == [0, 1, 2])
        #expect(second == [3])
        #expect(third == [4])
    }

    @Test
    func `who gives a lock back and wants it again is not held up by a node that cannot be made`() {
        var outbox = Self.busy(knowing: ["/a", "/b", "/c"])
        for number in [1, 2, 3] as [UInt] {
            outbox.add(Self.create(number, below: ["/a", "/b", "/c"][Int(number) - 1]))
            outbox.add(Self.delete(number + 10))
        }
        outbox.completed()
        let first = Self.next(&outbox)
        let second = Self.next(&outbox)
        #expect(first == [11, 12, 13])
        #expect(second == [1, 2, 3], "and what follows does not wait for an answer")
    }

    @Test
    func `a transaction that was refused is not tried again with the same parents`() {
        var outbox = Self.busy(knowing: ["/a", "/b", "/c"])
        let changes = ["/a", "/b", "/c"].enumerated().map { Self.create(UInt($0.offset), below: $0.element) }
        for change in changes { outbox.add(change) }
        _ = outbox.next(isUrgent: true)
        outbox.split(changes)
        for change in changes {
            outbox.completed(change.parent == "/a" ? nil : change.parent)
            outbox.add(change)
        }
        let first = Self.next(&outbox, isUrgent: true)
        #expect(first == [0])
    }

    @Test
    func `a transaction stays far below what servers take`() {
        let parents = (0..<100).map { "/p\($0)" }
        var outbox = Self.busy(knowing: parents)
        for (number, parent) in parents.enumerated() {
            outbox.add(Self.create(UInt(number), below: parent, bytes: 80_000))
        }
        let first = Self.next(&outbox, isUrgent: true)
        #expect(first == [0, 1, 2])
        var small = Self.busy()
        for number in 0..<1000 as Range<UInt> { small.add(Self.delete(number)) }
        let most = Self.next(&small, isUrgent: true)
        #expect(most?.count == Outbox.maximumTogether)
    }
}
