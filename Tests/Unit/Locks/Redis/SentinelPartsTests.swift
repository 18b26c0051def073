// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import Testing

/// Who is believed to be the master, and which tokens a store has seen.
@Suite("The parts of a Sentinel client")
struct SentinelPartsTests {
    @Test
    func `who knows of most failovers is believed, once most have answered`() {
        let old = MasterReport(address: RedisAddress(host: "a", port: 1), epoch: 1)
        let new = MasterReport(address: RedisAddress(host: "b", port: 2), epoch: 2)
        #expect(MasterReport.choice([.some(old), nil, nil]) == nil)
        #expect(MasterReport.choice([.some(old), .some(new), nil]) == .some(new))
        #expect(MasterReport.choice([.some(old), .some(nil), nil]) == nil)
        #expect(MasterReport.choice([.some(old), .some(nil), .some(nil)]) == .some(old))
        #expect(MasterReport.choice([.some(nil), .some(nil), .some(nil)]) == .some(nil))
    }

    @Test
    func `in the moment of a switch the announced master is believed`() {
        let old = MasterReport(address: RedisAddress(host: "a", port: 1), epoch: 1)
        let new = MasterReport(address: RedisAddress(host: "b", port: 2), epoch: 1)
        let newer = MasterReport(address: RedisAddress(host: "c", port: 3), epoch: 2)
        #expect(
            MasterReport.choice([.some(old), .some(old), nil], announced: new.address) == nil,
            "the announcer was not heard"
        )
        #expect(MasterReport.choice([.some(old), .some(old), .some(new)], announced: new.address) == .some(new))
        #expect(MasterReport.choice([.some(new), .some(newer), .some(newer)], announced: new.address) == .some(newer))
    }

    @Test
    func `who heard no announcement asks all that disagree, and believes who names another than before, or most`() {
        let before = MasterReport(address: RedisAddress(host: "a", port: 1), epoch: 1)
        let old = MasterReport(address: RedisAddress(host: "a", port: 1), epoch: 2)
        let new = MasterReport(address: RedisAddress(host: "b", port: 2), epoch: 2)
        #expect(MasterReport.choice([.some(old), .some(new), nil]) == nil)
        #expect(MasterReport.choice([.some(old), .some(new), .some(new)]) == .some(new))
        #expect(MasterReport.choice([.some(old), .some(before), .some(new)]) == .some(new))
        #expect(MasterReport.choice([.some(new), .some(new), nil]) == .some(new))
    }

    @Test
    func `a new token is above all that was seen, an accepted one above what was seen by the time it came to wait`() {
        var seen = ObservedTokens()
        let (id, other) = (Make.request("x").id, Make.request("x").id)
        seen.observe(FencingToken(rawValue: 10))
        let asked = seen.minimum(for: id)
        #expect(asked.new == 11 && asked.accepted == 11)
        let holder = Holder(
            reference: "12345678",
            owner: nil,
            mode: .exclusive,
            fencingToken: FencingToken(rawValue: 20),
            heldFor: nil,
            remaining: nil
        )
        seen.observe(
            .waiting(AcquireReply.Waiting(position: 0, checkAfter: .zero, blockers: [holder])),
            to: id,
            minimum: asked
        )
        seen.observe(.granted(FencingToken(rawValue: 30)), to: other, minimum: seen.minimum(for: other))
        #expect(seen.minimum(for: id).new == 31 && seen.minimum(for: id).accepted == 21)
        #expect(seen.minimum == 31)
        seen.forget(id)
        #expect(seen.count == 0 && seen.minimum(for: id).accepted == 31)
    }

    @Test
    func `a URL names Sentinels and their master`() throws {
        let url = "redis+sentinel://u:p@a,b:7000,[::1]/main/2?prefix=lk:&replicas=1&sentinel-password=s%40"
        let configuration = try RedisConfiguration(url: url)
        let sentinels = try #require(configuration.sentinels)
        #expect(sentinels.addresses.map(\.description) == ["a:26379", "b:7000", "[::1]:26379"])
        #expect(sentinels.name == "main" && sentinels.password == "s@")
        #expect(configuration.database == 2 && configuration.replicas == 1 && configuration.password == "p")
        #expect(configuration.description == "redis+sentinel://a:26379,b:7000,[::1]:26379/main")
        #expect(try RedisConfiguration(url: "rediss+sentinel://a/main").tls != nil)
    }

    @Test(arguments: [
        "redis+sentinel://a,b", "redis+sentinel://a/", "redis+sentinel://a/main/x", "redis+sentinel://a:x/main",
        "redis+sentinel://a/main?replicas=many", "redis+sentinel://a/main?lone-master=no",
        "redis://a?lone-master=refuse", "redis://a?sentinel-password=canary", "redis+sentinel://a/m/1/2",
    ])
    func `what makes no sense is refused`(url: String) {
        let error = #expect(throws: LockError.self) { try RedisConfiguration(url: url) }
        #expect(error?.code == .invalidArgument)
        #expect(error?.message.contains("canary") == false)
    }
}
