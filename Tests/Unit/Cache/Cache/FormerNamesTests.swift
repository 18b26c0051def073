// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import Testing

/// A use of deprecated names, which a test can call without a warning.
private protocol FormerNames {
    func check() async throws
}

private struct FormerSettings: FormerNames {
    @available(*, deprecated)
    func check() {
        var options = CacheOptions()
        (options.softDeadline, options.hardDeadline) = (.seconds(1), .seconds(3))
        #expect(options.softTimeout == .seconds(1) && options.softDeadline == .seconds(1))
        #expect(options.hardTimeout == .seconds(3) && options.hardDeadline == .seconds(3))
        var service = CacheServiceConfiguration()
        (service.startupLimit, service.drainLimit) = (.seconds(4), .seconds(5))
        #expect(service.startupTimeout == .seconds(4) && service.startupLimit == .seconds(4))
        #expect(service.drainTimeout == .seconds(5) && service.drainLimit == .seconds(5))
        var behind = WriteBehindOptions()
        behind.attemptLimit = .seconds(6)
        #expect(behind.attemptTimeout == .seconds(6) && behind.attemptLimit == .seconds(6))
        var configuration = CacheConfiguration<String, String>()
        configuration.fillLease = .seconds(2)
        #expect(configuration.loadLease == .seconds(2) && configuration.fillLease == .seconds(2))
    }
}

private struct FormerWrites: FormerNames {
    @available(*, deprecated)
    func check() async throws {
        let written = try Written { .through($0) }
        try await written.run {
            try await written.cache.write("1", for: "a")
            #expect(written.source.rows == ["a": "1"] && written.cache.cached("a") == "1")
            try await written.cache.erase("a")
            #expect(written.source.rows.isEmpty && written.cache.cached("a") == nil)
        }
    }
}

private struct FormerRequests: FormerNames {
    @available(*, deprecated)
    func check() throws {
        #expect(Limits.defaultAcceptance == Limits.defaultClaimTimeout)
        let process = ProcessIdentity(instance: 1, host: "host", pid: 1, started: 1, program: "program")
        var generator = SystemRandomNumberGenerator()
        var request = LockRequest(
            id: RequestID(using: &generator),
            resource: "x",
            owner: OwnerID(process: process, serial: 1),
            lease: .seconds(30),
            acceptance: .seconds(7)
        )
        #expect(request.claimTimeout == .seconds(7) && request.acceptance == .seconds(7))
        request.acceptance = .seconds(8)
        #expect(request.claimTimeout == .seconds(8))
    }
}

@Suite("Former names of the API", .timeLimit(.minutes(15)))
struct FormerNamesTests {
    @Test("settings have the same value under both names")
    func settings() async throws {
        let former: any FormerNames = FormerSettings()
        try await former.check()
    }

    @Test("requests for locks have the same claim timeout under both names")
    func requests() async throws {
        let former: any FormerNames = FormerRequests()
        try await former.check()
    }

    @Test("`write` and `erase` change the source and the cache")
    func writes() async throws {
        let former: any FormerNames = FormerWrites()
        try await former.check()
    }
}
