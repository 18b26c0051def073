// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@Suite("The texts of a user's error")
struct ErrorTextTests {
    /// Describes itself as PostgresNIO's errors do.
    private struct Hidden: Error, CustomStringConvertible, CustomDebugStringConvertible {
        let description = "PSQLError – Generic description"
        let debugDescription: String
    }

    private struct Wrapper: Error { let cause: Hidden }
    private enum Plain: Error { case broken }

    @Test(arguments: [
        (
            "PSQLError(code: server, serverInfo: [sqlState: 23505, detail: Key (a)=(canary)])",
            "PSQLError: SQLSTATE 23505"
        ),
        ("PSQLError(code: connectionError, query: ', serverInfo: [sqlState: canary')", "PSQLError: connectionError"),
        ("PostgresDecodingError(code: typeMismatch, postgresData: canary)", "PostgresDecodingError: typeMismatch"),
    ])
    func `a log has the details, and a record only the codes`(details: String, codes: String) {
        let error = Hidden(debugDescription: details)
        for error: any Error in [error, Wrapper(cause: error)] {
            #expect(ErrorText.detailed(error).contains(details))
            #expect(ErrorText.withoutValues(error) == "\(codes); the log has the details")
        }
    }

    @Test func `other errors keep their description`() {
        #expect(ErrorText.detailed(Plain.broken) == "broken" && ErrorText.withoutValues(Plain.broken) == "broken")
    }
}
