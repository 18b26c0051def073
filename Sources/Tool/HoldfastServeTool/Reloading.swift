// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
@preconcurrency import Dispatch
import HoldfastAudit
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import ServiceLifecycle

/// Reads files again whenever the process gets the signal HUP.
struct Reloading: Service {
    /// Reads the files of one setting, and changes nothing if it throws.
    struct Step {
        /// The key of the setting.
        let setting: String
        let reload: @Sendable () throws -> Void
    }

    /// The signals, and their source, which must last as long as the process.
    private static let hangups = {
        let (signals, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let source = DispatchSource.makeSignalSource(signal: SIGHUP)
        source.setEventHandler { continuation.yield() }
        source.activate()
        return (signals: signals, source: source)
    }()

    let steps: [Step]
    let audit: AuditLog?

    /// Keeps HUP from ending the process.
    ///
    /// One that arrives during the start takes effect when the service runs.
    static func catchSignal() {
        signal(SIGHUP, SIG_IGN)
        _ = Self.hangups
    }

    func run() async throws {
        await cancelWhenGracefulShutdown {
            for await _ in Self.hangups.signals { self.reload() }
        }
    }

    private func reload() {
        self.audit?.reopen()
        for step in self.steps {
            var entry = AuditEntry(.configure, by: nil, on: step.setting, reason: "HUP")
            do {
                try step.reload()
                Output.note("HUP: \(step.setting) is reloaded")
            } catch {
                entry.outcome = .failed(code: "invalidFile")
                let reason = (error as? CommandFailure)?.message ?? TerminalText.escaped("\(error)")
                Output.note("HUP: \(step.setting) is not reloaded, and stays as it was: \(reason)")
            }
            self.audit?.record(entry)
        }
        if self.steps.isEmpty, self.audit == nil { Output.note("HUP: there is no file to reload") }
    }
}
#endif
