// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Requests in the queue of a lock, with events alone.
@Suite("The queue machine of ZooKeeper")
struct QueueMachineTests {
    private static func isGranted(_ answer: QueueMachine.Answer?) -> Bool {
        if case .acquire(_, .granted)? = answer { true } else { false }
    }

    private static func isWaiting(_ answer: QueueMachine.Answer?) -> Bool {
        if case .acquire(_, .waiting)? = answer { true } else { false }
    }

    @Test
    func `a free lock costs a create with its list, and nothing else until it is released`() {
        var queue = VirtualQueue()
        let request = Fixture.request("q")
        let asker = queue.acquire(request)
        queue.run()
        #expect(Self.isGranted(queue.answers[asker]))
        #expect(queue.calls == ["create": 1])
        #expect(queue.signals[0].isEmpty, "whoever asks is answered, not told")
        queue.release(request)
        queue.run()
        #expect(queue.calls == ["create": 1, "delete": 1])
        #expect(queue.queue.isEmpty)
        let again = queue.acquire(request)
        guard case .acquire(_, .finished)? = queue.answers[again] else {
            Issue.record("a late copy is not known to have ended")
            return
        }
    }

    @Test
    func `a release hands over within a store by one list behind the delete`() {
        var queue = VirtualQueue()
        let (held, next, last) = (Fixture.request("q"), Fixture.request("q"), Fixture.request("q"))
        for request in [held, next, last] { queue.acquire(request) }
        queue.run()
        #expect(queue.calls == ["create": 3], "a node of the same store needs no watch")
        queue.release(held)
        queue.run()
        #expect(queue.calls == ["create": 3, "delete": 1, "list": 1])
        #expect(queue.signals[0] == [.granted(next.id)])
        #expect(queue.machines[0][next.id]?.hold?.isAccepted == false)
        let asker = queue.acquire(next)
        #expect(Self.isGranted(queue.answers[asker]), "it is accepted without a call")
        #expect(queue.machines[0][next.id]?.hold?.isAccepted == true)
    }

    @Test
    func `a release wakes the next store and nobody else`() {
        var queue = VirtualQueue(stores: 3)
        let requests = (0..<3).map { _ in Fixture.request("q") }
        for (store, request) in requests.enumerated() {
            queue.acquire(request, in: store)
            queue.run()
        }
        #expect(queue.calls == ["create": 3, "watch": 2])
        queue.release(requests[0])
        queue.run()
        #expect(queue.signals == [[], [.granted(requests[1].id)], []])
        #expect(queue.calls == ["create": 3, "watch": 2, "delete": 1, "list": 1])
    }

    @Test
    func `a waiter that asks again keeps its watch`() {
        var queue = VirtualQueue(stores: 2)
        let (held, next) = (Fixture.request("q"), Fixture.request("q"))
        queue.acquire(held)
        queue.run()
        queue.acquire(next, in: 1)
        queue.run()
        for _ in 0..<10 {
            let asker = queue.acquire(next, in: 1)
            queue.run()
            #expect(Self.isWaiting(queue.answers[asker]))
        }
        #expect(queue.calls == ["create": 2, "watch": 1, "list": 10])
    }

    @Test
    func `a request whose node somebody deletes is lost, and never granted beside another`() {
        var queue = VirtualQueue(stores: 2)
        let (held, next, strange) = (Fixture.request("q"), Fixture.request("q"), Fixture.request("q"))
        for (request, store) in [(held, 0), (next, 0), (strange, 1)] {
            queue.acquire(request, in: store)
            queue.run()
        }
        queue.delete(queue.queue[1])
        queue.release(held)
        queue.run()
        #expect(queue.signals == [[.lost(next.id, .forced)], [.granted(strange.id)]])
    }

    @Test
    func `a token is never below one that was given, also without a node`() throws {
        var queue = VirtualQueue()
        let (held, next) = (Fixture.request("q"), Fixture.request("q"))
        queue.acquire(held)
        queue.acquire(next)
        queue.run()
        queue.modified = 1000
        queue.release(held)
        queue.run()
        #expect(queue.calls["token"] == 1)
        let hold = try #require(queue.machines[0][next.id]?.hold)
        #expect(hold.token > .zero)
        #expect(queue.signals[0] == [.granted(next.id)])
    }

    @Test
    func `a grant that is held for a while is watched, and its holder hears of wishes and of its loss`() {
        var queue = VirtualQueue()
        let request = Fixture.request("q")
        queue.acquire(request)
        queue.run()
        queue.handle(.tick)
        queue.run()
        #expect(queue.calls["watch"] == nil, "most locks are held for less")
        queue.now = queue.now.advanced(by: QueueMachine.watchAfter)
        queue.handle(.tick)
        queue.run()
        queue.write(NodeData.curatorsRevocation, to: queue.queue[0])
        queue.run()
        #expect(queue.signals[0] == [.revokeRequested(request.id)])
        queue.delete(queue.queue[0])
        queue.run()
        #expect(queue.signals[0] == [.revokeRequested(request.id), .lost(request.id, .forced)])
    }

    @Test
    func `leases, claim timeouts and waits end, and the next goes on`() {
        var queue = VirtualQueue()
        let held = Fixture.request("q", lease: .seconds(60))
        var impatient = Fixture.request("q")
        impatient.waitLimit = .seconds(1)
        let last = Fixture.request("q")
        for request in [held, impatient, last] { queue.acquire(request) }
        queue.run()
        queue.now = queue.now.advanced(by: .seconds(2))
        queue.handle(.tick)
        queue.run()
        #expect(queue.queue.count == 2)
        queue.now = queue.now.advanced(by: .seconds(59))
        queue.handle(.tick)
        queue.run()
        #expect(queue.queue.count == 1)
        #expect(queue.signals[0] == [.granted(last.id)])
        queue.now = queue.now.advanced(by: last.claimTimeout)
        queue.handle(.tick)
        queue.run()
        #expect(queue.queue.isEmpty, "nobody has accepted it")
    }

    @Test
    func `a request that does not wait keeps its node until it has an answer, whatever else is due`() {
        var queue = VirtualQueue()
        for _ in 0..<10 { queue.acquire(Fixture.request("q", mode: .shared)) }
        queue.run()
        let askers = (0..<10).map { _ in
            var request = Fixture.request("q", mode: .shared)
            request.waitLimit = .zero
            return queue.acquire(request)
        }
        queue.now = queue.now.advanced(by: .seconds(1))
        queue.handle(.tick)
        queue.run()
        #expect(askers.allSatisfy { Self.isGranted(queue.answers[$0]) })
    }

    @Test
    func `with its session all requests end: holders are told, and waiters ask again`() {
        var queue = VirtualQueue()
        let (held, next) = (Fixture.request("q"), Fixture.request("q"))
        queue.acquire(held)
        queue.acquire(next)
        queue.run()
        queue.handle(.sessionEnded(epoch: 0))
        #expect(Set(queue.signals[0]) == [.lost(held.id, .expired), .check(next.id, after: .zero)])
        #expect(queue.isQuiet, "its nodes have ended with it")
        let asker = queue.acquire(next)
        guard case .acquire(_, .notCreated(.sessionExpired))? = queue.answers[asker] else {
            Issue.record("a session that is over is used again")
            return
        }
    }

    @Test
    func `a session that the servers may revive leaves no node of its holders and waiters`() {
        var queue = VirtualQueue()
        for _ in 0..<2 { queue.acquire(Fixture.request("q")) }
        queue.run()
        queue.handle(.sessionAbandoned(epoch: 0))
        queue.handle(.sessionEnded(epoch: 0))
        queue.run()
        #expect(queue.queue.isEmpty)
    }

    @Test(
        "A create whose answer is lost is searched for when its request is given up",
        arguments: [true, false]
    )
    func lostAnswer(_ isWithdrawnFirst: Bool) {
        var machine = QueueMachine(layout: .curator, origin: 1)
        let (request, now) = (Fixture.request("q"), ContinuousClock.now)
        let effects = machine.handle(.request(request, parent: "/q", epoch: 0, asker: .init(number: 1)), at: now)
        guard case .create(let attempt)? = effects.first else {
            Issue.record("nothing is created")
            return
        }
        let lost = CallReply(code: .connectionLoss)
        var events = [
            QueueMachine.Event.created(attempt, node: lost, list: lost), .withdraw(request.id, asker: .init(number: 2)),
        ]
        if isWithdrawnFirst { events.reverse() }
        let searches = events.flatMap { machine.handle($0, at: now) }.count { effect in
            if case .search = effect { true } else { false }
        }
        #expect(searches == 1)
        #expect(machine[request.id] == nil)
    }

    @Test
    func `calls that fail for long are tried again less and less often`() {
        var queue = VirtualQueue()
        let (held, next) = (Fixture.request("q"), Fixture.request("q"))
        queue.acquire(held)
        queue.acquire(next)
        queue.run()
        queue.release(held)
        var tries = 0
        for _ in 0..<200 {
            queue.now = queue.now.advanced(by: .milliseconds(50))
            for effect in queue.machines[0].handle(.tick, at: queue.now) {
                guard case .list(_, let attempts) = effect else { continue }
                tries += 1
                _ = queue.machines[0].handle(.listed(attempts, CallReply(code: .noPermission)), at: queue.now)
            }
        }
        #expect((0...10).contains(tries))
    }

    @Test
    func `a holder becomes exclusive when the others have gone, and its token is above all before`() throws {
        var queue = VirtualQueue(stores: 2)
        let (reader, update) = (Fixture.request("q", mode: .shared), Fixture.request("q", mode: .update))
        queue.acquire(reader, in: 1)
        queue.run()
        queue.acquire(update)
        queue.run()
        let attempt = try #require(queue.machines[0][update.id]?.attempt)
        let isHeld = queue.replaceNode(of: update, in: 0, standing: .upgrade)
        #expect(isHeld)
        let asker = queue.ask(in: 0) { .listHolders(update.id, asker: $0) }
        queue.run()
        guard case .holders(_, .success(let others))? = queue.answers[asker], let other = others.first else {
            Issue.record("the reader is not found")
            return
        }
        queue.handle(.conversion(attempt, .waiting(behind: other)))
        queue.run()
        let newcomer = Fixture.request("q", mode: .shared)
        let asked = queue.acquire(newcomer, in: 1)
        queue.run()
        #expect(Self.isWaiting(queue.answers[asked]), "nobody is let in")
        queue.release(reader, in: 1)
        queue.run()
        #expect(queue.signals[0] == [.granted(update.id)])
        let hold = try #require(queue.machines[0][update.id]?.hold)
        #expect(hold.mode == .exclusive)
        #expect(hold.token.rawValue == UInt64(queue.modified))
        queue.release(update)
        queue.run()
        #expect(queue.machines[1][newcomer.id]?.hold.map { $0.token > hold.token } == true)
    }

    @Test("A grant that ends answers each caller that changes its mode", arguments: [true, false])
    func endedConversion(_ isSessionOver: Bool) throws {
        var queue = VirtualQueue()
        let request = Fixture.request("q", mode: .update)
        queue.acquire(request)
        queue.run()
        let attempt = try #require(queue.machines[0][request.id]?.attempt)
        let name = LockName(guid: "new", mode: .update, standing: .upgrade, sequence: 0, layout: .curator)
        queue.handle(.conversion(attempt, .replacing(by: name)))
        let holders = queue.ask(in: 0) { .listHolders(request.id, asker: $0) }
        let upgrade = queue.ask(in: 0) { .upgrade(request.id, asker: $0) }
        let settle = queue.ask(in: 0) { .settle(request.id, asker: $0) }
        if isSessionOver { queue.handle(.sessionEnded(epoch: 0)) } else { queue.release(request) }
        switch (queue.answers[holders], queue.answers[upgrade], queue.answers[settle]) {
        case (.holders(_, .lost)?, .upgrade(_, .lost)?, .settle(_, .ok)?): #expect(!isSessionOver)
        case (.holders(_, .failed(.sessionExpired))?, .upgrade(_, .failed(.sessionExpired))?, .settle(_, .ok)?):
            #expect(isSessionOver)
        default: Issue.record("the answers are \(queue.answers)")
        }
        #expect(queue.machines[0].conversionAskers.isEmpty)
    }

    @Test("After a lost answer the servers say which of two nodes a grant has", arguments: [true, false])
    func settled(_ isReplaced: Bool) throws {
        var queue = VirtualQueue()
        let request = Fixture.request("q")
        queue.acquire(request)
        queue.run()
        let (attempt, node) = try #require(queue.machines[0][request.id].flatMap { ($0.attempt, $0.node) })
        let old = try #require(node?.name)
        let new = LockName(guid: "new", mode: .shared, standing: .held, sequence: old.sequence, layout: .curator)
        queue.handle(.conversion(attempt, .replacing(by: new)))
        if isReplaced { queue.rename(old.text, to: new.text) }
        queue.handle(.conversion(attempt, .unsettled))
        queue.handle(.tick)
        queue.run()
        let entry = try #require(queue.machines[0][request.id])
        #expect(entry.node?.name == (isReplaced ? new : old))
        #expect(entry.hold?.mode == (isReplaced ? .shared : .exclusive))
        #expect(entry.hold?.successor == nil)
    }

    /// Stores that take, change and give back locks of all modes, their calls and events mixed at random.
    @Test("However calls and events are mixed, holders fit each other and nobody is forgotten", arguments: 0..<300)
    func random(_ seed: Int) throws {
        var generator = SeededGenerator(seed: UInt64(seed))
        var run = RandomRun(&generator)
        while !run.isOver {
            try #require(run.steps < 50_000, "somebody waits for ever")
            run.step(&generator)
            try #require(run.holdersFit)
        }
        run.queue.run()
        #expect(run.queue.queue.isEmpty)
    }
}

/// Requests of three stores, each of which is taken at some time and released later.
private struct RandomRun {
    private struct Client {
        var request: LockRequest
        let store: Int
        /// Who asks for the other holders, when it wants to be exclusive.
        var upgrade: Int?
        var mayUpgrade = true
    }

    var queue = VirtualQueue(stores: 3)
    private(set) var steps = 0
    private var new: [Client]
    private var active: [Client] = []

    init(_ generator: inout SeededGenerator) {
        self.new = []
        for _ in 0..<12 {
            let modes = [LockMode.exclusive, .shared, .shared, .update, .update]
            let mode = modes.randomElement(using: &generator) ?? .shared
            let store = Int.random(in: 0..<3, using: &generator)
            self.new.append(Client(request: Fixture.request("q", mode: mode), store: store))
        }
    }

    var isOver: Bool { self.new.isEmpty && self.active.isEmpty }

    private func hold(_ client: Client) -> QueueMachine.Hold? {
        self.queue.machines[client.store][client.request.id]?.hold
    }

    var holdersFit: Bool {
        let modes = self.active.compactMap { self.hold($0)?.mode }
        return modes.indices.allSatisfy { index in
            modes[index].isCompatible(with: modes.indices.filter { $0 != index }.map { modes[$0] })
        }
    }

    mutating func step(_ generator: inout SeededGenerator) {
        self.steps += 1
        let store = Int.random(in: 0..<3, using: &generator)
        switch Int.random(in: 0..<12, using: &generator) {
        case 0:
            guard let next = self.new.popLast() else { return }
            self.queue.acquire(next.request, in: next.store)
            self.active.append(next)
        case 1:
            let free = self.active.indices.filter {
                self.hold(self.active[$0]) != nil && self.active[$0].upgrade == nil
            }
            guard let index = free.randomElement(using: &generator) else { return }
            let client = self.active.remove(at: index)
            self.queue.release(client.request, in: client.store)
        case 2: if let index = self.active.indices.randomElement(using: &generator) { self.change(index) }
        case 3...6: self.queue.step(store, isServer: true)
        default: self.queue.step(store, isServer: false)
        }
    }

    /// Goes on with what a client wants besides waiting.
    private mutating func change(_ index: Int) {
        let client = self.active[index]
        guard let hold = self.hold(client) else {
            // Out of the queue, to be put at its end.
            let signals = self.queue.signals[client.store]
            guard self.queue.machines[client.store][client.request.id] == nil,
                signals.contains(.check(client.request.id, after: .zero)) || self.queue.isQuiet
            else { return }
            self.queue.acquire(client.request, in: client.store)
            return
        }
        if let asker = client.upgrade {
            guard case .holders(_, .success(let others))? = self.queue.answers[asker],
                let attempt = self.queue.machines[client.store][client.request.id]?.attempt
            else { return }
            self.active[index].upgrade = nil
            if let other = others.first {
                self.queue.handle(.conversion(attempt, .waiting(behind: other)), in: client.store)
            } else {
                self.queue.ask(in: client.store) { .upgrade(client.request.id, asker: $0) }
            }
        } else if hold.mode == .update, client.mayUpgrade {
            self.active[index].mayUpgrade = false
            guard self.queue.replaceNode(of: client.request, in: client.store, standing: .upgrade) else { return }
            self.active[index].upgrade = self.queue.ask(in: client.store) {
                .listHolders(client.request.id, asker: $0)
            }
        }
    }
}
