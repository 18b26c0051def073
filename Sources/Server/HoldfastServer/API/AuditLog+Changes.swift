// SPDX-License-Identifier: Apache-2.0

import HoldfastAudit
import HoldfastCache
import HoldfastOperators

extension AuditLog? {
    /// Performs an operation that must not stay unrecorded, and records how it ends.
    ///
    /// A change is made only after its beginning is on the disk. Any other result is returned only after its entry is.
    ///
    /// - Throws: ``Problem`` with status 503 if the log cannot be written, or for the error of the operation.
    func recording<Result>(_ entry: AuditEntry, operation: () async throws -> Result) async throws -> Result {
        let isChange = entry.action.kind == .change
        do {
            if isChange { try await self.require(entry.beginning) }
            let result = try await operation()
            if isChange { self?.record(entry) } else { try await self.require(entry) }
            return result
        } catch {
            let problem = Problem(for: error)
            var entry = entry
            if (error as? CacheError)?.isAfterChange == true {
                entry.details["notified"] = "false"
            } else {
                entry.outcome = problem.status < 500 ? .refused(code: problem.code) : .failed(code: problem.code)
            }
            self?.record(entry)
            throw problem
        }
    }

    private func require(_ entry: AuditEntry) async throws(Problem) {
        do { try await self?.recordDurably(entry) } catch {
            let detail = "the audit log cannot be written, so nothing is changed or shown; check its file and its disk"
            throw Problem(503, code: "auditUnavailable", detail: detail)
        }
    }
}

extension AuditEntry {
    /// The entry that says that the change of this entry begins.
    fileprivate var beginning: AuditEntry {
        var entry = self
        entry.action = .begin
        entry.details["action"] = self.action.name
        return entry
    }
}
