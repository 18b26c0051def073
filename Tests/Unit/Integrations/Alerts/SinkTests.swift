// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import Synchronization
import Testing

@Suite("Log and command")
struct SinkTests {
    @Test("the log gets a line for each alert")
    func log() async {
        let lines = Mutex<[String]>([])
        let sink = LogAlertSink { line in lines.withLock { $0.append(line) } }
        await sink.deliver(AlertNotification([.test(at: Date(timeIntervalSince1970: 0))]))
        #expect(
            lines.withLock { $0 } == [
                """
                WARNING HoldfastTest: This is a test. 1 (limit 0) since 1970-01-01 00:00 UTC (0 ms). Alerts arrive here. \
                Next step: nothing to do
                """
            ]
        )
    }

    @Test("a page shows an alert until it is over")
    func page() async {
        var program = WatchedProgram([AlertRule("Full", when: .value(of: "used"), is: .above(0))])
        let page = CurrentAlerts()
        program.set("used", to: 1)
        await page.deliver(AlertNotification(program.run(.seconds(600))))
        #expect(page.firing.map(\.name) == ["Full"])
        #expect(page.lines.count == 1 && page.lines[0].contains("Full"))
        program.set("used", to: 0)
        await page.deliver(AlertNotification(program.run(.seconds(600))))
        #expect(page.lines.isEmpty)
    }

    @Test("a command gets JSON and variables")
    func command() async throws {
        let commands = Mutex<[CommandAlertSink.Command]>([])
        let sink = CommandAlertSink(["page", "me"]) { command in
            commands.withLock { $0.append(command) }
            return 0
        }
        try await sink.deliver(AlertNotification([.test(at: .now), .test(at: .now)]))
        let command = try #require(commands.withLock { $0.first })
        #expect(command.arguments == ["page", "me"])
        #expect(command.environment["HOLDFAST_ALERT_STATUS"] == "firing")
        #expect(command.environment["HOLDFAST_ALERT_NAME"] == "HoldfastTest")
        #expect(command.environment["HOLDFAST_ALERT_SEVERITY"] == "warning")
        #expect(command.environment["HOLDFAST_ALERT_COUNT"] == "2")
        #expect(command.environment["HOLDFAST_ALERT_TEXT"]?.split(separator: "\n").count == 2)
        let json = try JSONSerialization.jsonObject(with: Data(command.input)) as? [String: Any]
        #expect((json?["alerts"] as? [Any])?.count == 2)
    }

    @Test("only the exit code 75 asks for another attempt", arguments: [Int32(1), 75, 127, 137])
    func exitCodes(_ code: Int32) async {
        let error = await #expect(throws: (any Error).self) {
            try await CommandAlertSink(["page"]) { _ in code }.deliver(AlertNotification([.test(at: .now)]))
        }
        #expect((error is AlertRefusal) == (code != 75))
    }
}
