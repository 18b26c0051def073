// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The checks of `holdfast doctor`.
extension SQLiteLockStore: DiagnosableStore {
    /// The number of times the probe lock is acquired, which is enough for a median.
    private static let probes = 21
    /// The duration of a lock and its release above which there is a problem; it is normally well below a millisecond.
    private static let slowProbe: Duration = .milliseconds(20)
    /// The size of the file, in bytes, that causes a warning; such a file has hundreds of thousands of rows.
    private static let largeFile = 256 << 20

    /// Checks the file, its permissions and its integrity, and measures how long a lock takes.
    ///
    /// The check acquires and releases a lock with a name of its own, and reads the whole file once.
    ///
    /// - Returns: The results, the most basic ones first.
    public func diagnose() async -> [Finding] {
        var findings = [
            Finding(
                name: "lock file",
                value: self.path ?? "none",
                severity: self.path == nil ? .problem : .ok,
                advice: self.path == nil ? "Set HOME or XDG_STATE_HOME, or give a path." : nil
            )
        ]
        do {
            let rows = try await self.inspect { try $0.integer("SELECT count(*) FROM grants") ?? 0 }
            findings.append(Finding(name: "grants stored", value: String(rows)))
        } catch {
            let failure = StoreFailure.lockError(error, path: self.path ?? "")
            findings.append(
                Finding(
                    name: "opening",
                    value: "failed",
                    severity: .problem,
                    advice: failure.message
                )
            )
            return findings
        }
        guard let path = self.path else { return findings }
        findings.append(self.fileSystem(of: path))
        findings += [
            self.permissions(of: path), self.permissions(of: StorePath.directory(of: path)), self.size(of: path),
        ]
        findings.append(await self.integrity())
        findings.append(self.sockets(beside: path))
        findings.append(self.processes())
        findings.append(await self.latency())
        return findings
    }

    private func fileSystem(of path: String) -> Finding {
        let kind = FileSystemKind(of: path)
        return Finding(
            name: "file system",
            value: kind?.name ?? "unknown",
            severity: kind?.isNetwork == true ? .problem : .ok,
            advice: kind?.isNetwork == true
                ? "Choose a path on a local disk: SQLite cannot coordinate over a network." : nil
        )
    }

    private func permissions(of path: String) -> Finding {
        var info = stat()
        guard stat(path, &info) == 0 else {
            return Finding(
                name: "permissions of \(path)",
                value: "unknown",
                severity: .problem,
                advice: "Check that it exists."
            )
        }
        let mode = info.st_mode & 0o777
        let isFile = info.isRegularFile
        // Write permission for the group means that the file is shared on purpose.
        let isShared = mode & 0o060 == 0o060
        let isOpen = isFile ? mode & 0o007 != 0 || (mode & 0o070 != 0 && !isShared) : mode & 0o002 != 0
        let wanted = isFile ? (isShared ? "660" : "600") : "700"
        return Finding(
            name: "permissions of \(path)",
            value: "0" + String(mode, radix: 8) + ", user \(info.st_uid)"
                + (isShared ? ", shared with group \(info.st_gid)" : ""),
            severity: isOpen ? .warning : .ok,
            advice: isOpen ? "Other users may read grants or take locks: chmod \(wanted) \(path)" : nil
        )
    }

    private func size(of path: String) -> Finding {
        let bytes = [path, path + "-wal"].reduce(into: 0) { sum, file in
            var info = stat()
            if stat(file, &info) == 0 { sum += Int(info.st_size) }
        }
        return Finding(
            name: "size with log",
            value: "\(bytes / 1024) KiB",
            severity: bytes > Self.largeFile ? .warning : .ok,
            advice: bytes > Self.largeFile ? "Use `holdfast ls` to find locks that are never released." : nil
        )
    }

    private func integrity() async -> Finding {
        let answer = try? await self.inspect { try $0.text("PRAGMA quick_check(1)") }
        return Finding(
            name: "integrity",
            value: answer ?? "could not be checked",
            severity: answer == "ok" ? .ok : .problem,
            advice: answer == "ok" ? nil : "Stop the processes that use the file and move it away."
        )
    }

    private func sockets(beside path: String) -> Finding {
        let stale = SignalSocket.stale(beside: path, host: self.connection.host).count
        return Finding(
            name: "sockets of dead processes",
            value: String(stale),
            // The next process that subscribes to signals removes these sockets.
            severity: stale > 1000 ? .warning : .ok,
            advice: stale > 1000 ? "Remove the files in \(path)\(SignalSocket.suffix) that no process uses." : nil
        )
    }

    private func processes() -> Finding {
        let isJudged = !ProcessKey.current.namespace.isEmpty
        return Finding(
            name: "dead processes",
            value: isJudged ? "detected at once" : "detected when their leases expire",
            severity: isJudged ? .ok : .warning,
            advice: isJudged || !self.connection.host.usesProc ? nil : "Mount /proc of this pid namespace."
        )
    }

    private func latency() async -> Finding {
        var times: [Duration] = []
        var generator = SystemRandomNumberGenerator()
        let name = "holdfast-doctor/\(Hex.text(of: generator.next()))"
        var problem = "the probe lock was not granted"
        for _ in 0..<Self.probes {
            let start = ContinuousClock.now
            do {
                guard try await self.probe(Resource(name)) else { continue }
                times.append(start.duration(to: .now))
            } catch {
                problem = StoreFailure.lockError(error, path: self.path ?? "").message
            }
        }
        guard !times.isEmpty else {
            return Finding(
                name: "lock and release",
                value: "failed",
                severity: .problem,
                advice: problem
            )
        }
        let median = times.sorted()[times.count / 2]
        return Finding(
            name: "lock and release",
            value: "\(median.nanoseconds / 1000) µs (median of \(times.count))",
            severity: median > Self.slowProbe ? .warning : .ok,
            advice: median > Self.slowProbe ? "Move the file to a faster disk, or look for what keeps it locked." : nil
        )
    }

    private func probe(_ resource: Resource) async throws -> Bool {
        var generator = SystemRandomNumberGenerator()
        let key = ProcessKey.current
        let process = ProcessIdentity(
            instance: generator.next(),
            host: "",
            pid: Int32(truncatingIfNeeded: key.pid),
            started: UInt64(bitPattern: key.started),
            program: "holdfast-doctor"
        )
        let request = LockRequest(
            id: RequestID(using: &generator),
            resource: resource,
            owner: OwnerID(process: process, serial: 1),
            lease: .seconds(10),
            contention: .fail
        )
        guard case .granted = try await self.acquire(request) else { return false }
        return try await self.release(request.key) == .released
    }
}
