// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

extension ZooKeeperLockStore: DiagnosableStore {
    /// The number of measurements of the round trip time.
    private static var trips: Int { 5 }
    /// The round trip time to the leader that causes a warning, because each lock takes at least one round trip.
    private static var slowRoundTrip: Duration { .milliseconds(50) }

    /// Checks the connection, the servers and the settings; see ``DiagnosableStore/diagnose()``.
    ///
    /// The checks take about nine round trips.
    ///
    /// - Returns: The results, the most basic ones first.
    public func diagnose() async -> [Finding] {
        do {
            let context = try await self.connect()
            return [
                await self.ensemble(), try await self.roundTrip(in: context),
                self.sessionTimeout(in: context), try await self.root(in: context), self.access(),
                Finding(name: "layout", value: self.configuration.layout.rawValue), await self.deadlocks(in: context),
            ]
        } catch {
            let advice = (error as? LockError)?.message ?? "the servers do not answer"
            return [
                Finding(
                    name: "ensemble",
                    value: self.configuration.description,
                    severity: .problem,
                    advice: advice
                )
            ]
        }
    }

    /// Names the servers that do not serve, while one that has the session does.
    private func ensemble() async -> Finding {
        let servers = self.configuration.servers
        let dead = await withTaskGroup(of: [String].self) { group in
            for server in servers where servers.count > 1 {
                group.addTask { await ServerProbe.isServing(server) ? [] : [server] }
            }
            return await group.reduce([], +).sorted()
        }
        // If none answers, something in between does not pass the question on.
        guard !dead.isEmpty, dead.count < servers.count else {
            return Finding(name: "ensemble", value: self.configuration.description)
        }
        return Finding(
            name: "ensemble",
            value:
                "\(servers.count - dead.count) of \(servers.count) servers work, and not \(dead.joined(separator: ", "))",
            severity: .warning,
            advice: "bring the others back, because all locks stop without a majority"
        )
    }

    private func roundTrip(in context: CallContext) async throws -> Finding {
        var times: [Duration] = []
        for _ in 0..<Self.trips {
            let start = ContinuousClock.now
            let reply = await context.reply(to: .sync(path: "/"))
            guard reply.code.isAnswer else { throw reply.code.error(to: "reach the leader", at: self.address) }
            times.append(start.duration(to: .now))
        }
        let median = times.sorted()[times.count / 2]
        return Finding(
            name: "round trip to the leader",
            value: "\(Double(median.nanoseconds / 10_000) / 100) ms",
            severity: median > Self.slowRoundTrip ? .warning : .ok,
            advice: median > Self.slowRoundTrip ? "each lock takes one round trip; use servers that are closer" : nil
        )
    }

    private func sessionTimeout(in context: CallContext) -> Finding {
        let negotiated = context.connection.handle.session.map { Duration.milliseconds(Int64($0.timeout)) } ?? .zero
        if negotiated < self.configuration.sessionTimeout, self.configuration.tick == nil {
            return Finding(
                name: "session timeout",
                value: negotiated.brief,
                severity: .warning,
                advice: "the servers grant less than \(self.configuration.sessionTimeout.brief), so holders may lose "
                    + "their locks when the leader is silent; add the servers' tickTime to the URL, as in ?tick=500ms"
            )
        }
        let isLonger = negotiated > self.configuration.sessionTimeout
        return Finding(
            name: "session timeout",
            value: negotiated.brief,
            severity: isLonger ? .warning : .ok,
            advice: isLonger
                ? "longer than the \(self.configuration.sessionTimeout.brief) that were requested: a dead holder "
                    + "blocks others for that time; lower the servers' minSessionTimeout" : nil
        )
    }

    private func root(in context: CallContext) async throws -> Finding {
        let root = self.rootNode
        let reply = await context.reply(to: .children(of: root))
        switch reply.code {
        case .ok: return Finding(name: "root", value: root)
        case .noNode: return Finding(name: "root", value: "\(root), which the first lock creates")
        default: throw reply.code.error(to: "list \(root)", at: self.address)
        }
    }

    /// Checks whether the store can find deadlocks.
    private func deadlocks(in context: CallContext) async -> Finding {
        let isHidden = await context.reply(to: .children(of: self.waitsNode)).code == .noPermission
        return Finding(
            name: "deadlocks",
            value: isHidden ? "cannot be detected: no permission to read \(self.waitsNode)" : "can be detected",
            severity: isHidden ? .warning : .ok,
            advice: isHidden
                ? "requests in a deadlock wait until their time limit; permit this user to list that node and to "
                    + "create nodes below it, or use another path in the URL" : nil
        )
    }

    private func access() -> Finding {
        if let parent = self.deletions.denied.first {
            return Finding(
                name: "access",
                value: "no permission to delete below \(parent)",
                severity: .problem,
                advice: "locks there stay until their session ends; permit this user to delete nodes, or give the URL "
                    + "another user"
            )
        }
        let isOpen = self.configuration.access == .open
        return Finding(
            name: "access",
            value: isOpen ? "open" : "creator",
            severity: isOpen ? .warning : .ok,
            advice: isOpen
                ? "every client of the servers can delete locks; add a user to the URL: zookeeper://user:password@…"
                : nil
        )
    }
}
