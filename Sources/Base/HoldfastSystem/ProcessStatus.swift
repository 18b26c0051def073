// SPDX-License-Identifier: Apache-2.0

/// What the kernel reports about a process: from `/proc` on Linux, from `sysctl` on macOS.
package struct ProcessStatus: Sendable {
    /// The process ID, which on Linux is that in the PID namespace of `/proc`.
    let pid: Int64
    /// The ID of the parent process.
    package let parent: pid_t
    /// The start time, which never changes: clock ticks since boot on Linux, microseconds since 1970 on macOS.
    package let started: Int64
    /// Whether the process has ended and is not reaped yet.
    package let isZombie: Bool
}

#if canImport(Darwin)
extension ProcessStatus {
    /// The status of this process, or `nil` if the system does not tell.
    package static var own: ProcessStatus? { ProcessStatus(of: getpid()) }

    /// The scope in which process IDs and start times are valid.
    ///
    /// A Mac has only one.
    static var namespace: String? { "darwin" }

    /// Reads the status of a process; `nil` if there is none, or if a sandbox hides it.
    package init?(of pid: pid_t) {
        var name = [CTL_KERN, KERN_PROC, KERN_PROC_PID, pid]
        var info = kinfo_proc()
        var size = MemoryLayout<kinfo_proc>.size
        // For an unknown process, the call succeeds and writes nothing.
        guard sysctl(&name, 4, &info, &size, nil, 0) == 0, size > 0, info.kp_proc.p_pid == pid else { return nil }
        let start = info.kp_proc.p_un.__p_starttime
        guard start.tv_sec > 0 else { return nil }
        self.init(
            pid: Int64(pid),
            parent: info.kp_eproc.e_ppid,
            started: Int64(start.tv_sec) * 1_000_000 + Int64(start.tv_usec),
            isZombie: Int32(info.kp_proc.p_stat) == SZOMB
        )
    }
}
#else
extension ProcessStatus {
    /// The status of this process, or `nil` if the system does not tell.
    package static var own: ProcessStatus? {
        SmallFile.link("/proc/self").flatMap { pid_t($0) }.flatMap(Self.init(of:))
    }

    /// The scope in which process IDs and start times are valid: the PID and time namespaces of this process.
    static var namespace: String? {
        // Old kernels have no time namespaces.
        SmallFile.link("/proc/self/ns/pid").map { $0 + (SmallFile.link("/proc/self/ns/time") ?? "") }
    }

    /// Reads the status of a process; `nil` if there is none, or if the mount option `hidepid` hides it.
    package init?(of pid: pid_t) {
        // The emulator QEMU makes up `/proc/PID/stat` for its own process, with another start time than other processes read.
        // They would take a living holder for dead. The file of the main thread comes from the kernel.
        guard let text = SmallFile.text("/proc/\(pid)/task/\(pid)/stat"),
            // The program's name is in parentheses and can contain any character.
            let end = text.utf8.lastIndex(of: UInt8(ascii: ")"))
        else { return nil }
        let fields = text.utf8[text.utf8.index(after: end)...].split(separator: UInt8(ascii: " "))
        guard fields.count >= 20, let parent = pid_t(Substring(fields[1])), let started = Int64(Substring(fields[19])),
            let threads = Int64(Substring(fields[17])), let state = fields.first?.first
        else { return nil }
        // If the main thread ends before other threads, the process looks like a zombie but still has several threads.
        let isZombie = (state == UInt8(ascii: "Z") || state == UInt8(ascii: "X")) && threads <= 1
        self.init(pid: Int64(pid), parent: parent, started: started, isZombie: isZombie)
    }
}
#endif
