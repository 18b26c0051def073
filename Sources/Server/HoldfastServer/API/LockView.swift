// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import HoldfastViews

/// Locks as the API shows them.
///
/// The members are those of `holdfast ls --format json`, but fencing tokens are strings, because JavaScript changes large
/// numbers.
enum LockView {
    /// A lock with its holders and waiters.
    static func json(_ status: ResourceStatus) -> JSONValue {
        .object([
            "name": .string(status.resource.name),
            "holders": .array(status.holders.map(Self.json)),
            "waiters": .array(status.waiters.map(StatusView.json)),
            "blocked_for_s": StatusView.seconds(status.restingFor),
        ])
    }

    /// A holder.
    static func json(_ holder: Holder) -> JSONValue {
        guard case .object(var members) = StatusView.json(holder) else { return .null }
        members["fencing_token"] = .optional(holder.fencingToken?.description)
        return .object(members)
    }
}
