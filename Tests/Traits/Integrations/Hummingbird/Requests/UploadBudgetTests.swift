// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastTestSupport
import HoldfastWeb
import NIOCore
import Testing
import WebTestSupport

@Suite("Uploads share one budget", .timeLimit(.minutes(15)))
struct UploadBudgetTests {
    private static let megabyte = 1 << 20

    /// Uploads some bytes, and returns the status of the refusal, if any.
    private func upload(_ size: Int, within budget: UploadBudget, handler: () async throws -> Void = {}) async throws
        -> HTTPResponse.Status?
    {
        do {
            try await budget.withShare(or: nil) { share in
                var chunk: ByteBuffer? = ByteBuffer(repeating: 1, count: size)
                _ = try await share.read(upTo: .max) { chunk.take() }
                try await handler()
            }
            return nil
        } catch let rejection as Rejection {
            return rejection.httpStatus
        }
    }

    @Test func `one body of any size passes, and small ones beside it`() async throws {
        let budget = UploadBudget()
        let status = try await self.upload(70 * Self.megabyte, within: budget) { () async throws in
            #expect(try await self.upload(2 * Self.megabyte, within: budget) == .serviceUnavailable)
            #expect(try await self.upload(Self.megabyte, within: budget) == nil)
        }
        #expect(status == nil)
        #expect(try await self.upload(40 * Self.megabyte, within: budget) == nil)
    }

    @Test func `many bodies of medium size keep no payment out`() async throws {
        let budget = UploadBudget()
        let gate = HandlerGate()
        async let parked = race(16) { _ in try await self.upload(Self.megabyte, within: budget, handler: gate.pass) }
        try await gate.awaitArrivals(16)
        #expect(try await self.upload(100_000, within: budget) == .serviceUnavailable)
        #expect(try await self.upload(2000, within: budget) == nil)
        gate.open()
        #expect(try await parked == [])
    }

    @Test func `two middlewares count one body once`() async throws {
        let budget = UploadBudget()
        try await budget.withShare(or: nil) { outer in
            for _ in 0..<2 {
                var chunk: ByteBuffer? = ByteBuffer(repeating: 1, count: 30 * Self.megabyte)
                _ = try await budget.withShare(or: outer) { try await $0.read(upTo: .max) { chunk.take() } }
            }
        }
    }

    @Test func `an upload that stalls is ended`() async throws {
        let rejection = await #expect(throws: Rejection.self) {
            try await UploadBudget(longestStall: .milliseconds(10)).withShare(or: nil) { share in
                try await share.read(upTo: .max) {
                    try await Task.sleep(for: .seconds(3600))
                    return nil
                }
            }
        }
        #expect(rejection?.httpStatus == .requestTimeout)
    }
}
#endif
