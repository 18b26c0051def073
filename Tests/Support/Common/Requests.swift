// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// Requests with ids and owners of their own.
package enum Make {
    package static let process = ProcessIdentity(instance: 7, host: "host", pid: 1, started: 2, program: "tests")
    private static let serial = Atomic<UInt64>(1)

    package static func request(
        _ resource: Resource,
        mode: LockMode = .exclusive,
        lease: Duration = .seconds(60),
        contention: LockRequest.Contention = .queue,
        claimTimeout: Duration = .milliseconds(300),
        waitLimit: Duration? = nil,
        lockDelay: Duration = .zero,
        priority: Int = 0,
        fairness: LockRequest.Fairness = .fair,
        holding: [String] = [],
        label: String? = nil
    ) -> LockRequest {
        var generator = SystemRandomNumberGenerator()
        let serial = Self.serial.wrappingAdd(1, ordering: .relaxed).newValue
        return LockRequest(
            id: RequestID(using: &generator),
            resource: resource,
            mode: mode,
            owner: OwnerID(process: Self.process, serial: serial, label: label),
            lease: lease,
            contention: contention,
            waitLimit: waitLimit,
            claimTimeout: claimTimeout,
            lockDelay: lockDelay,
            priority: priority,
            fairness: fairness,
            holding: holding
        )
    }
}

extension AcquireReply {
    package var token: FencingToken? {
        if case .granted(let token) = self { token } else { nil }
    }

    package var queued: Waiting? {
        if case .waiting(let waiting) = self { waiting } else { nil }
    }

    package var isBusy: Bool {
        if case .busy = self { true } else { false }
    }
}
