// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport

/// Tries the orders of a scenario against the functions in a real server, as the isolation tests of PostgreSQL do.
package struct FenceOrders {
    /// How many orders have run, in how many checks have passed, and what went wrong.
    package struct Result {
        package var orders = 0
        package var passedChecks = 0
        package var violations: [String] = []
    }

    /// The pauses, which wait for an advisory lock with the process id of their session.
    private static let pauses = """

        CREATE FUNCTION holdfast.pause(is_last boolean) RETURNS timestamptz LANGUAGE plpgsql AS $$
        DECLARE
            moment timestamptz := clock_timestamp();
            ahead integer := nullif(current_setting('orders.pause', true), '');
        BEGIN
            IF ahead > 0 THEN
                PERFORM set_config('orders.pause', CASE WHEN is_last THEN 0 ELSE ahead - 1 END::text, true);
                IF ahead = 1 OR is_last THEN PERFORM pg_advisory_xact_lock_shared(pg_backend_pid(), 0); END IF;
            END IF;
            RETURN moment;
        END $$;
        CREATE FUNCTION holdfast.pause_write() RETURNS trigger LANGUAGE plpgsql
        AS $$ BEGIN PERFORM holdfast.pause(false); RETURN NULL; END $$;
        CREATE TRIGGER pause BEFORE UPDATE OR DELETE ON holdfast.lock_resources EXECUTE FUNCTION holdfast.pause_write();
        CREATE TRIGGER pause BEFORE UPDATE OR DELETE ON holdfast.lock_requests EXECUTE FUNCTION holdfast.pause_write();
        DO $$ BEGIN
            EXECUTE replace(pg_get_functiondef('holdfast.lock_keep_v2'::regproc), 'clock_timestamp()', 'holdfast.pause(true)');
        END $$;
        INSERT INTO holdfast.lock_state VALUES (true, 0, now());
        """

    private let scenario: FenceScenario
    private let server: PostgresServer
    private let isOld: Bool
    private let schema = "o\(UInt64.random(in: 0 ... .max))"

    /// Installs the SQL of this version, or that of 0.3.0, with pauses.
    package init(of scenario: FenceScenario, on server: PostgresServer, isOld: Bool = false) async throws {
        self.scenario = scenario
        self.server = server
        self.isOld = isOld
        if isOld {
            try await server.installVersion2(schema: self.schema)
        } else {
            try await server.execute(PostgresLockStore.installationSQL(schema: self.schema), as: PostgresServer.role)
        }
        try await server.execute(
            PostgresScript.text(Array(Self.pauses.utf8), for: self.schema),
            as: PostgresServer.role
        )
    }

    /// Runs all orders, or with a stride a part of them.
    package func run(stride: Int = 1) async throws -> Result {
        try await self.run { index, _ in index.isMultiple(of: stride) }
    }

    /// Runs a few of all orders, and those in which a transaction ends just before the first write of the paused step.
    package func runQuickly() async throws -> Result {
        try await self.run { index, order in
            let paused = order.moves.drop { $0 != .pause }.prefix { $0 != .resume }
            let isRace = paused == [.pause, .end(0)] && order.pause == 1 && Set(order.levels) == ["REPEATABLE READ"]
            return isRace || index.isMultiple(of: 197)
        }
    }

    private func run(where isChosen: (Int, FenceOrder) -> Bool) async throws -> Result {
        let sessions = try await FenceRun.Sessions(on: self.server)
        defer { sessions.close() }
        func makeRun() -> FenceRun { FenceRun(of: self.scenario, in: self.schema, on: sessions) }
        var result = Result()
        for (index, order) in self.orders(writes: try await makeRun().countWrites()).enumerated()
        where isChosen(index, order) {
            var variants = [order]
            while let variant = variants.popLast() {
                let run = makeRun()
                run.completer = self.isOld ? nil : result.orders % 2
                try await run.perform(variant)
                result.orders += 1
                result.passedChecks += run.passed.count
                result.violations += run.violation.map { ["\($0): \(variant)"] } ?? []
                // A transaction whose check has failed can only roll back.
                for number in run.passed where !variant.endings[number...].contains("ROLLBACK") {
                    var other = variant
                    other.endings[number] = "ROLLBACK"
                    variants.append(other)
                }
            }
        }
        return result
    }

    private func orders(writes: Int) -> [FenceOrder] {
        self.scenario.interleavings.flatMap { moves in
            // Where a step stops does not matter if nothing happens meanwhile.
            let isUsed = moves.drop { $0 != .pause }.dropFirst().first != .resume
            return (1...(isUsed ? writes + 1 : 1)).flatMap { pause in
                FenceOrder.levelPairs.map { FenceOrder(moves: moves, levels: $0, pause: pause) }
            }
        }
    }
}
