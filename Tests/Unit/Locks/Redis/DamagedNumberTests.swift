// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import Testing

/// Numbers that no server of ours would say: a key that another program wrote, a proxy, a clock that is broken.
@Suite("Damaged numbers")
struct DamagedNumberTests {
    @Test(arguments: [Int64.max, 9_007_199_254_740_993])
    func `a token that no clock gives is an error that says so`(number: Int64) {
        let granted = #expect(throws: LockError.self) {
            try ScriptReplies.acquire(.integer(number), resource: "x")
        }
        #expect(granted?.code == .storeCorrupted && granted?.message.contains("token") == true)
        let converted = #expect(throws: LockError.self) { try ScriptReplies.convert(.integer(number)) }
        #expect(converted?.code == .storeCorrupted && converted?.message.contains("token") == true)
    }

    @Test
    func `a token that no clock gives does not raise those to come, and does not trap`() {
        var seen = ObservedTokens()
        seen.observe(FencingToken(rawValue: 7))
        for number: UInt64 in [.max, .max / 2, 9_007_199_254_740_993] { seen.observe(FencingToken(rawValue: number)) }
        #expect(seen.minimum == 8)
        let id = Make.request("x").id
        let holder = Holder(
            reference: "12345678",
            owner: nil,
            mode: .exclusive,
            fencingToken: FencingToken(rawValue: UInt64(Int64.max)),
            heldFor: nil,
            remaining: nil
        )
        let place = AcquireReply.Waiting(position: 0, checkAfter: .zero, blockers: [holder])
        seen.observe(.waiting(place), to: id, minimum: seen.minimum(for: id))
        let minimum = seen.minimum(for: id)
        #expect(minimum.new == 8 && minimum.accepted == 8)
    }

    @Test(arguments: ["-9223372036854775808", "9223372036854775807", "x"])
    func `an uptime that is none makes no server older than it can be`(uptime: String) {
        let report = ServerUptime.Report(info: "run_id:x\r\nuptime_in_seconds:\(uptime)\r\n")
        #expect(report.uptime >= .zero && report.uptime <= .seconds(Int64(Int32.max)))
    }
}
