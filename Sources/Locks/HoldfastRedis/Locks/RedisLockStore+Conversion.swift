// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastRedisClient

/// Changes of the mode of a held lock.
extension RedisLockStore {
    /// Changes the mode of a held lock; see ``LockStore/convert(_:)``.
    ///
    /// Takes one round trip. The first conversion that has to wait takes two, because it can rely on messages only when
    /// the store has subscribed to them. If too few replicas confirm an upgrade (``RedisConfiguration/replicas``), it
    /// is undone.
    ///
    /// On a cluster, while a slot migrates, one of several holders can become exclusive. An exclusive holder cannot
    /// change its mode until its keys have arrived. This is an error with code ``LockError/Code/storeUnavailable``, and
    /// the mode stays as it is.
    ///
    /// - Parameter conversion: The grant and its new mode.
    /// - Returns: Whether the mode has changed, must wait or cannot change, or the lock is lost.
    /// - Throws: ``LockError``; the mode is then unknown unless the message says so.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        if case .permit(of: let count) = conversion.mode, count < 1 {
            throw LockError(.invalidArgument, "a semaphore needs at least 1 permit, not \(count)")
        }
        guard conversion.contention == .queue else { return try await self.send(conversion, waiting: .none) }
        if let master = self.knownMaster(of: conversion.key.resource), master.subscription.finalStatus == nil {
            master.subscription.start()
            let reply = try await self.send(conversion, waiting: .none)
            guard case .busy = reply else { return reply }
        }
        switch try await self.listening(for: conversion.key.resource).status {
        case .listening: return try await self.send(conversion, waiting: .listening)
        case .forbidden: return try await self.send(conversion, waiting: .polling)
        case .late, .refused:
            throw LockError(
                .storeUnavailable,
                "no connection for messages to \(self.configuration) yet, so the mode was not changed; try again"
            )
        }
    }

    /// Runs `convert.lua`, with a higher number if the server has seen a later conversion.
    private func send(_ conversion: Conversion, waiting: LockCommands.Waiting) async throws -> ConvertReply {
        for _ in 0..<ConversionCounter.mostAttempts {
            let number = self.conversions.next()
            let command = self.commands.convert(
                conversion,
                number: number,
                waiting: waiting,
                minimumToken: self.minimumToken
            )
            // Only an exclusive lock needs the confirmation of replicas.
            let answer = try await self.client.send(
                to: command.destination,
                awaitsReplicas: self.configuration.replicas > 0 && conversion.mode == .exclusive,
                command.request
            )
            switch try command.read(answer) {
            case .reply(let reply):
                if case .converted(let token) = reply {
                    self.observe(token)
                    if conversion.mode == .exclusive { try await self.confirm(conversion, by: answer) }
                }
                return reply
            case .outdated(let last): self.conversions.raise(to: last)
            }
        }
        throw ConversionCounter.conflict(conversion.key.resource)
    }

    /// Returns to update mode after an upgrade that a failover is likely to lose.
    private func confirm(_ conversion: Conversion, by answer: RedisClient.Answer) async throws {
        do {
            try await self.confirm("upgrade", by: answer)
        } catch {
            let back = Conversion(conversion.key, to: .update)
            let number = self.conversions.next()
            let command = self.commands.convert(back, number: number, waiting: .none, minimumToken: self.minimumToken)
            _ = try? await self.client.run(command)
            throw error
        }
    }
}
