// SPDX-License-Identifier: Apache-2.0

/// One result of a store diagnosis.
public struct Finding: Sendable, Codable, Hashable {
    /// The severity of a result.
    public enum Severity: String, Sendable, Codable, Hashable {
        /// No action is needed.
        case ok
        /// Locks work, but with weaker guarantees than possible.
        case warning
        /// Locks do not work, or will stop working.
        case problem
    }

    /// What was checked, in a few words, such as `file permissions`.
    public var name: String
    /// The value that was found, with its unit.
    public var value: String
    /// The severity.
    public var severity: Severity
    /// What to do about it; `nil` when no action is needed.
    public var advice: String?

    /// Creates a result.
    ///
    /// - Parameters:
    ///   - name: What was checked.
    ///   - value: The value that was found.
    ///   - severity: The severity.
    ///   - advice: What to do about it.
    public init(name: String, value: String, severity: Severity = .ok, advice: String? = nil) {
        self.name = name
        self.value = value
        self.severity = severity
        self.advice = advice
    }
}

/// A store that can diagnose why its locks do not work.
public protocol DiagnosableStore: LockStore {
    /// Checks whether the store is reachable, fast enough and safely configured.
    ///
    /// The function never throws; errors are reported as results. Results contain no passwords. The check can acquire
    /// and release a lock with a name that is reserved for it.
    ///
    /// - Returns: The results, the most basic ones first.
    func diagnose() async -> [Finding]
}

/// A store, a tier or a bus that finds faults which fail no call.
package protocol WarningSource: Sendable {
    /// Takes a warning, on any thread.
    typealias Handler = @Sendable (String) -> Void

    /// Sets the function that gets each warning once, unless there is one.
    func onWarning(_ handler: @escaping Handler)
}

/// A store whose first lock installs or migrates its tables.
package protocol InstallingStore: LockStore {
    /// Returns whether the next lock would do so, and changes nothing.
    func awaitsInstallation() async -> Bool
}
