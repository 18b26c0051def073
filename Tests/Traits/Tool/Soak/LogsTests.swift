// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastChaos

@Suite("The logs of the soak")
struct LogsTests {
    @Test("An alert counts each time that it begins, and not when a later delivery lists it again")
    func alerts() throws {
        func alert(_ name: String, since start: Int, _ status: String = "firing") -> String {
            #"{"status":"\#(status)","fingerprint":"\#(name)","startsAt":"\#(start)","annotations":{"summary":"\#(name)"}}"#
        }
        let deliveries = [
            10: [alert("lock", since: 10)],
            20: [alert("loads", since: 20), alert("lock", since: 10)],
            30: [alert("loads", since: 20), alert("lock", since: 10, "resolved")],
            40: [alert("loads", since: 20), alert("lock", since: 40)],
        ]
        let lines = deliveries.sorted { $0.key < $1.key }.map { time, alerts in
            #"{"time":\#(time),"message":{"alerts":[\#(alerts.joined(separator: ","))]}}"#
        }
        let directory = try TemporaryDirectory.make(prefix: "holdfast-logs-")
        defer { TemporaryDirectory.remove(directory) }
        try lines.joined(separator: "\n").write(toFile: "\(directory)/alerts.jsonl", atomically: true, encoding: .utf8)

        var history = History()
        try Logs(directory: directory).addEvents(to: &history)

        #expect(history.alerts.map(\.summary) == ["lock", "loads", "lock"])
        #expect(history.alerts.map(\.time) == [10, 20, 40])
    }
}
