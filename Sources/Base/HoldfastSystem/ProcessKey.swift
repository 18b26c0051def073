// SPDX-License-Identifier: Apache-2.0

/// The identity of a process within one boot: its PID, its start time, and the namespaces in which both are valid.
package struct ProcessKey: Sendable, Hashable {
    /// The process ID.
    package var pid: Int64
    /// The start time in clock ticks since boot, from field 22 of `/proc/PID/stat`.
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
        guard let own = Status(pid: "self"), own.pid == pid, let seen = Status(pid: String(pid)),
            seen.started == own.started, let namespace = SmallFile.link("/proc/self/ns/pid")
        else { return ProcessKey(pid: pid, started: 0, namespace: "") }
        // The start time of a process differs between time namespaces. Old kernels have no time namespaces.
        let time = SmallFile.link("/proc/self/ns/time") ?? ""
        return ProcessKey(pid: pid, started: own.started, namespace: namespace + time)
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
        // With the mount option hidepid, /proc hides living processes of other users.
        guard let status = Status(pid: String(self.pid)) else { return false }
        return status.started != self.started || status.isZombie
    }

    /// The required fields of `/proc/PID/stat`.
    private struct Status {
        let pid: Int64
        let started: Int64
        let isZombie: Bool

        init?(pid: String) {
            guard let text = SmallFile.text("/proc/\(pid)/stat"),
                let number = text.split(separator: " ").first.flatMap({ Int64($0) }),
                // The program's name is in parentheses and can contain any character.
                let end = text.utf8.lastIndex(of: UInt8(ascii: ")"))
            else { return nil }
            let fields = text.utf8[text.utf8.index(after: end)...].split(separator: UInt8(ascii: " "))
            guard fields.count >= 20, let started = Int64(Substring(fields[19])),
                let threads = Int64(Substring(fields[17])), let state = fields.first?.first
            else { return nil }
            self.pid = number
            self.started = started
            // If the main thread ends before other threads, the process looks like a zombie but still has several
            // threads.
            self.isZombie = (state == UInt8(ascii: "Z") || state == UInt8(ascii: "X")) && threads <= 1
        }
    }
}
