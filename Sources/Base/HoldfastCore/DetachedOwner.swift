// SPDX-License-Identifier: Apache-2.0

/// A store that can change what it shows of a holder, when a lock is detached or resumed.
package protocol HolderRenamingStore: LockStore {
    /// Replaces the description of the owner of a grant, whose signals then come to this store; does nothing if it has ended.
    ///
    /// - Parameters:
    ///   - grant: The grant.
    ///   - owner: The same owner, with other details of its process.
    /// - Throws: ``LockError``.
    func renameHolder(of grant: GrantKey, to owner: OwnerID) async throws
}

extension ProcessIdentity {
    /// The start time that marks a detached lock, together with the process id 0.
    fileprivate static let startOfDetached: UInt64 = 1

    /// Whether this stands for no process, but for a lock that a program on the host has detached.
    package var isDetached: Bool { self.pid == 0 && self.started == Self.startOfDetached }
}

extension OwnerID {
    /// The same owner without a process.
    package var detached: OwnerID {
        self.moved(to: self.process, pid: 0, started: ProcessIdentity.startOfDetached)
    }

    /// Returns the same owner in the process that has resumed its lock.
    package func resumed(in process: ProcessIdentity) -> OwnerID {
        self.moved(to: process, pid: process.pid, started: process.started)
    }

    private func moved(to process: ProcessIdentity, pid: Int32, started: UInt64) -> OwnerID {
        let details = ProcessIdentity(
            instance: self.process.instance,
            host: process.host,
            pid: pid,
            started: started,
            program: process.program
        )
        return OwnerID(process: details, serial: self.serial, label: self.label)
    }
}
