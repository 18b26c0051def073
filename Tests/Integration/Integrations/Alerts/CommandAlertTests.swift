// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import HoldfastSystem
import Testing

/// Programs that alerts start.
@Suite("Alert commands", .timeLimit(.minutes(2)))
struct CommandAlertTests {
    private let notification = AlertNotification([.test(at: .now)])

    private func shell(_ script: String, _ arguments: String...) -> CommandAlertSink {
        CommandAlertSink(["sh", "-c", script, "sh"] + arguments)
    }

    @Test("a program gets the alert on its standard input and in variables")
    func input() async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "alert-\(UUID())")
        defer { try? FileManager.default.removeItem(at: file) }
        try await self.shell(#"{ echo "$HOLDFAST_ALERT_NAME"; cat; } > "$1""#, file.path).deliver(self.notification)
        let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n", maxSplits: 1)
        #expect(lines.first == "HoldfastTest")
        let json = try JSONSerialization.jsonObject(with: Data(try #require(lines.last).utf8)) as? [String: Any]
        #expect(json?["version"] as? String == "4")
    }

    @Test("a program inherits no files or sockets")
    func descriptors() async throws {
        let descriptor = open("/dev/null", O_RDONLY)
        defer { close(descriptor) }
        try await self.shell("! test -e /dev/fd/\(descriptor)").deliver(self.notification)
    }

    @Test("a program may leave its input unread, however long it is")
    func unread() async throws {
        let alerts = Array(repeating: Alert.test(at: .now), count: 2000)
        try await self.shell("exit 0").deliver(AlertNotification(alerts))
    }

    @Test("failures are told apart")
    func failures() async {
        await #expect(throws: AlertRefusal("the program ended with exit code 3")) {
            try await self.shell("exit 3").deliver(self.notification)
        }
        await #expect(throws: AlertRefusal("the program ended with exit code 137")) {
            try await self.shell("kill -9 $$").deliver(self.notification)
        }
        for sink in [CommandAlertSink(["/no/such/program"]), self.shell("exit 75")] {
            let error = await #expect(throws: (any Error).self) { try await sink.deliver(self.notification) }
            #expect(!(error is AlertRefusal))
        }
        await #expect(throws: AlertRefusal.self) { try await CommandAlertSink([]).deliver(self.notification) }
    }

    @Test("a cancelled program is killed, with what it has started")
    func cancellation() async throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "alert-\(UUID())")
        defer { try? FileManager.default.removeItem(at: file) }
        let sink = self.shell(#"sleep 600 & echo $! > "$1.new"; mv "$1.new" "$1"; wait"#, file.path)
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                await #expect(throws: AlertRefusal.self) { try await sink.deliver(self.notification) }
            }
            while !FileManager.default.fileExists(atPath: file.path) { try? await Task.sleep(for: .milliseconds(5)) }
            group.cancelAll()
        }
        let text = try String(contentsOf: file, encoding: .utf8).trimmingCharacters(in: .newlines)
        let child = try #require(pid_t(text))
        // Its new parent reaps it soon.
        while ProcessStatus(of: child)?.isZombie == false {
            try await Task.sleep(for: .milliseconds(5))
        }
    }
}
