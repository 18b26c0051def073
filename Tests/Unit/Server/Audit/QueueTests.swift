// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastAudit

@Suite("Queue of an audit log")
struct QueueTests {
    var queue = AuditQueue(capacity: 8)

    private mutating func add(_ actions: AuditAction...) -> [Bool] {
        actions.map { self.queue.add(AuditEntry($0, by: nil)) }
    }

    @Test("the first entry after each take starts a write")
    mutating func wakes() {
        #expect(self.add(.acquire, .release) == [true, false])
        #expect(self.queue.take().map(\.action) == [.acquire, .release])
        #expect(self.add(.acquire) == [true])
    }

    @Test("operations leave room for changes, and dropped entries are counted at their place")
    mutating func drops() {
        for _ in 0..<6 { _ = self.add(.acquire) }
        #expect(!self.add(.acquire, .accessDenied, .acquire).contains(true))
        #expect(self.queue.hasRoom(for: .change))
        _ = self.add(.revoke)
        #expect(!self.queue.hasRoom(for: .change))
        _ = self.add(.revoke)
        let entries = self.queue.take()
        #expect(entries.dropFirst(6).map(\.action) == [.dropped, .revoke, .dropped])
        #expect(entries[6].details == ["operation": "2", "access": "1"])
        #expect(entries[8].details == ["change": "1"])
        #expect(self.queue.dropped == 4)
    }

    @Test("taken entries need their room until they are written, and the next entry starts a write again")
    mutating func taken() {
        for _ in 0..<8 { _ = self.add(.revoke) }
        #expect(self.queue.take().count == 8)
        #expect(self.add(.revoke) == [false])
        self.queue.finish(remaining: 0)
        #expect(self.add(.revoke) == [true])
        #expect(self.queue.take().map(\.action) == [.dropped, .revoke])
    }
}
