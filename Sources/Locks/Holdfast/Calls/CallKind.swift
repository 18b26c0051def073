// SPDX-License-Identifier: Apache-2.0

/// A kind of call whose outcomes a process reports.
package enum CallKind: Int, Sendable, CaseIterable {
    case acquisition, background, leader, rateLimit, storage, read, load, write, writeBehind, change

    /// The name in reports.
    package var name: String { "\(self)" }

    /// Finds the kind with a name; `nil` for one of a later version.
    package init?(name: String) {
        guard let kind = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = kind
    }

    /// How long a call may take, beyond a wait that its caller has asked for.
    package var limit: Duration {
        switch self {
        case .read, .load: .seconds(1)
        case .acquisition: .seconds(10)
        case .background, .leader, .rateLimit, .storage, .write, .writeBehind, .change: .seconds(5)
        }
    }
}

/// How a call has ended.
package enum CallOutcome: Sendable, Equatable {
    case succeeded
    /// The call has thrown; the text is the type and code of the error, whose message may contain a value.
    case failed(String, isOutage: Bool = false)
    /// The caller was cancelled, which is a failure after ``CallKind/limit``.
    case left
    /// The end says nothing about health, such as a busy lock for a try, or a service that has stopped.
    case neutral

    /// What reports give as the error of a call that has failed because it was left.
    package static let errorOfDeparture = "callers that give up"
}
