// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Holdfast
import HoldfastAccess
package import HoldfastAudit
import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastSystem
import HoldfastTerminal

/// A change that a command is about to make.
package struct AuditedChange {
    let action: AuditAction
    /// The lock, the job or the cache.
    let resource: String
    /// The details of each entry.
    let details: [[String: String]]

    /// Describes a change.
    package init(_ action: AuditAction, of resource: String, details: [[String: String]]) {
        (self.action, self.resource, self.details) = (action, resource, details)
    }
}

/// The options with which a command records its change in an audit log.
///
/// The file is locked only while entries are appended, so that commands can share it, however long they run.
package struct AuditOptions: ParsableArguments {
    /// How long a command waits for a file that another process has locked.
    private static let lockTimeout: Duration = .seconds(5)

    @Option(
        name: .long,
        help: ArgumentHelp("Record the change in this audit log (default: $HOLDFAST_AUDIT_FILE).", valueName: "file"),
        completion: .file()
    )
    var auditFile: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A file with the key that signs the log (default: $HOLDFAST_AUDIT_KEY_FILE).",
            valueName: "file"
        ),
        completion: .file()
    )
    var auditKeyFile: String?
    @Option(name: .long, help: ArgumentHelp("Why you make the change, for the audit log.", valueName: "text"))
    var reason: String?

    /// Creates the options for the argument parser.
    package init() {}

    /// Makes a change after it is recorded, and then records its outcome.
    ///
    /// - Parameters:
    ///   - subject: What is recorded.
    ///   - change: Makes the change.
    ///   - results: Further details about a change that was made.
    /// - Returns: The result of the change.
    /// - Throws: Its error, or ``CommandFailure`` if the log cannot be written.
    package func recording<Result>(
        _ subject: AuditedChange,
        change: () async throws -> Result,
        results: (Result) -> [String: String] = { _ in [:] }
    ) async throws -> Result {
        guard let path = try self.path(for: subject.action) else { return try await change() }
        var configuration = AuditLogConfiguration()
        configuration.capacity += subject.details.count
        if let file = self.auditKeyFile ?? Environment.process["HOLDFAST_AUDIT_KEY_FILE"] {
            do { configuration.key = try AuditKey(SecretFile.text(of: file)) } catch let error as AuditError {
                throw CommandFailure(ExitStatus.configuration, message: TerminalText.escaped(error.description))
            }
        }
        let reason = self.reason.map(ClientToken.hidingSecrets)
        func record(_ action: AuditAction, outcome: AuditOutcome, adding more: [String: String]) async -> String? {
            let actor = AuditActor(name: Self.user, address: ProcessIdentity.current(instance: 0).host)
            let entries = subject.details.map { details in
                var entry = AuditEntry(action, by: actor, on: subject.resource, outcome: outcome, reason: reason)
                entry.details = details.merging(more) { $1 }
                entry.details["sudo_user"] = Environment.process["SUDO_USER"]
                return entry
            }
            return await Self.append(entries, to: path, configuration: configuration).map(TerminalText.escaped)
        }
        if let problem = await record(.begin, outcome: .ok, adding: ["action": subject.action.name]) {
            throw CommandFailure(
                ExitStatus.inputOutput,
                message: "nothing was changed, because it cannot be recorded: \(problem)"
            )
        }
        let result: Result
        do { result = try await change() } catch {
            let isMade = (error as? CacheError)?.isAfterChange == true
            let outcome = isMade ? AuditOutcome.ok : .failed(code: Self.code(of: error))
            if let problem = await record(
                subject.action,
                outcome: outcome,
                adding: isMade ? ["notified": "false"] : [:]
            ) {
                Output.note("the outcome is not in the audit log: \(problem)")
            }
            throw error
        }
        if let problem = await record(subject.action, outcome: .ok, adding: results(result)) {
            let message = "the change was made, but the audit log has only its beginning: \(problem)"
            throw CommandFailure(ExitStatus.inputOutput, message: message)
        }
        return result
    }

    /// The file of the log; `nil` if changes are not recorded.
    private func path(for action: AuditAction) throws -> String? {
        let path = self.auditFile ?? Environment.process["HOLDFAST_AUDIT_FILE"]
        // A variable that was not filled in must not turn the log off.
        guard path != "" else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "the name of the audit file is empty; set it, or unset it"
            )
        }
        // The record of a pause has its reason too.
        let usesReason = action == .jobPause || action == .jobResume
        guard path != nil || (self.reason == nil || usesReason) && self.auditKeyFile == nil else {
            let message = "--reason and --audit-key-file have no effect without --audit-file or $HOLDFAST_AUDIT_FILE"
            throw CommandFailure(ExitStatus.configuration, message: message)
        }
        return path
    }

    /// Writes entries to the disk, and returns why that failed.
    private static func append(_ entries: [AuditEntry], to path: String, configuration: AuditLogConfiguration) async
        -> String?
    {
        let end = ContinuousClock.now + Self.lockTimeout
        while true {
            do {
                let log = try await AuditLog(path: path, configuration: configuration)
                for entry in entries { log.record(entry) }
                // A log that is cancelled writes what waits, and closes its file.
                await withDiscardingTaskGroup { group in
                    group.addTask { await log.run() }
                    group.cancelAll()
                }
                return log.status.problem ?? (log.status.dropped > 0 ? "entries were dropped" : nil)
            } catch {
                guard error.description.hasPrefix("another process") else { return error.description }
                guard ContinuousClock.now < end, (try? await Task.sleep(for: .milliseconds(.random(in: 2...20)))) != nil
                else {
                    return "another process, such as a server, keeps \(path) locked; give commands a file of their own"
                }
            }
        }
    }

    /// The name of the user of this process, or the user's number if it has none.
    static var user: String {
        guard let name = getpwuid(getuid())?.pointee.pw_name else { return "\(getuid())" }
        return String(cString: name)
    }

    private static func code(of error: any Error) -> String {
        switch error {
        case let error as CacheError: "\(error.code)"
        case let error as LockError: "\(error.code)"
        case let refusal as JobControl.Refusal: refusal.reason.rawValue
        case let error as CommandFailure: "exit-\(error.status)"
        case is CancellationError: "cancelled"
        default: "failed"
        }
    }
}
