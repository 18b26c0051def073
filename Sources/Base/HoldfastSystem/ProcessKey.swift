// SPDX-License-Identifier: Apache-2.0

/// The identity of a process within one boot: its PID, its start time, and the namespaces in which both are valid.
package struct ProcessKey: Sendable, Hashable {
    /// The process ID.
    package var pid: Int64
    /// The start time; see ``ProcessStatus/started``.
    package var started: Int64
    /// The PID and time namespaces, or an empty string if other processes cannot determine whether this one is alive.
    ///
    /// If it is empty, the process's locks end only with their leases.
    package var namespace: String

    /// Creates a key from stored values.
    package init(pid: Int64, started: Int64, namespace: String) {
        (self.pid, self.started, self.namespace) = (pid, started, namespace)
    }

    /// The identity of the current process.
    ///
    /// It has no namespace if `/proc` belongs to another PID namespace and shows other IDs.
    package static let current: ProcessKey = {
        let pid = Int64(getpid())
        guard let own = ProcessStatus.own, own.pid == pid, ProcessStatus(of: getpid())?.started == own.started,
            let namespace = ProcessStatus.namespace
        else { return ProcessKey(pid: pid, started: 0, namespace: "") }
        return ProcessKey(pid: pid, started: own.started, namespace: namespace)
    }()

    /// Whether the process has certainly ended.
    ///
    /// Stopped and slow processes have not ended; zombies have. For a process of another namespace the result is always
    /// `false`.
    package var isDead: Bool {
        let current = Self.current
        guard !self.namespace.isEmpty, self.namespace == current.namespace, self.pid > 0 else { return false }
        if self.pid == current.pid { return self.started != current.started }
        guard let pid = pid_t(exactly: self.pid) else { return false }
        if kill(pid, 0) != 0, errno == ESRCH { return true }
        // The system can hide living processes of other users.
        guard let status = ProcessStatus(of: pid) else { return false }
        return status.started != self.started || status.isZombie
    }
}
