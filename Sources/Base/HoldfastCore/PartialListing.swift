// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Lets a command list what the servers of a cluster or of shards have while one of them does not answer.
///
/// Outside of ``run(_:)``, such a server fails the whole list, so that no program takes a part for the whole.
package final class PartialListing: Sendable {
    /// The listing of the current task.
    @TaskLocal package static var current: PartialListing?

    /// Whether each server has answered, by its address.
    ///
    /// The first answer stays, because cursors count the servers.
    private let answers = Mutex<[String: Bool]>([:])

    /// Creates a listing that has asked no server yet.
    package init() {}

    /// The addresses of the servers that are left out, sorted.
    package var missing: [String] { self.answers.withLock { $0.filter { !$0.value }.keys.sorted() } }

    /// The sentence that marks the result; `nil` if no server is left out.
    package var warning: String? {
        let missing = self.missing
        return missing.isEmpty ? nil : "the list is partial: no answer from \(missing.joined(separator: ", "))"
    }

    /// Runs work whose lists leave out the servers that do not answer.
    package func run<Result>(_ work: () async throws -> Result) async rethrows -> Result {
        try await Self.$current.withValue(self) { try await work() }
    }

    /// Marks the lists as partial, because a server has not answered.
    package func leaveOut(_ address: String) { self.answers.withLock { $0[address] = false } }

    /// Returns whether a server belongs to the lists, and asks it the first time.
    package func includes(_ address: String, ifItAnswers probe: () async -> Bool) async -> Bool {
        if let answer = self.answers.withLock({ $0[address] }) { return answer }
        let answer = await probe()
        return self.answers.withLock { answers in
            answers[address] = answers[address] ?? answer
            return answers[address] == true
        }
    }
}
