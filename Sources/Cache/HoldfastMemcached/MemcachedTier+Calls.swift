// SPDX-License-Identifier: Apache-2.0

import HoldfastTiers

/// Calls of one server, whose failure is no outage of the others.
extension MemcachedTier {
    /// Sends commands to a server, unless it is known to be down.
    func send(_ commands: [MemcachedCommand], to server: Int) async throws(CacheError) -> MemcachedAnswer {
        try await self.call(server) { pool throws(MemcachedError) in
            let answer = try await pool.send(commands)
            self.note(answer.process, of: server)
            return answer
        }
    }

    /// Sends commands that only one process of a server may get; `nil` if the server is another process now.
    func send(
        _ commands: [MemcachedCommand],
        to server: Int,
        only process: MemcachedProcess?
    ) async throws(CacheError) -> MemcachedAnswer? {
        try await self.call(server) { pool throws(MemcachedError) -> MemcachedAnswer? in
            do throws(MemcachedError) {
                let answer = try await pool.send(commands, only: process)
                self.note(answer.process, of: server)
                return answer
            } catch {
                guard error.code == .restarted else { throw error }
                return nil
            }
        }
    }

    private func call<Reply>(
        _ server: Int,
        body: (MemcachedPool) async throws(MemcachedError) -> Reply
    ) async throws(CacheError) -> Reply {
        // Swift 6.2 would make a local function `@concurrent`.
        nonisolated(nonsending) func converted() async throws(CacheError) -> Reply {
            do throws(MemcachedError) { return try await body(self.client.pools[server]) } catch {
                throw CacheFailure.error(error)
            }
        }
        guard let breakers = self.breakers else { return try await converted() }
        do {
            return try await breakers.call(server) { try await converted() }
        } catch {
            throw error as? CacheError ?? CacheError(.tierUnavailable, "\(error)", underlying: error)
        }
    }

    /// Returns the error for a command that a server has answered with a failure, for example because it is full.
    func failure(ofCommand error: MemcachedError) -> CacheError {
        let converted = CacheFailure.error(error)
        guard converted.code == .tierUnavailable, let breakers = self.breakers else { return converted }
        return breakers.outage(error.message, cause: error)
    }
}
