// SPDX-License-Identifier: Apache-2.0

package import HoldfastAlerts
package import HoldfastSystem

/// Something that keeps a verdict from being "well".
package struct HealthProblem: Sendable, Hashable {
    /// What is wrong; causes come before their effects.
    package enum Kind: String, Sendable, CaseIterable {
        case tierFull, storeDown, storeUnsafe, tierDown, busSilent, loadsFail, deadLetters, partFailing
        case deadlock, holderBlocks, jobOverdue, jobFailed, jobOpenTimes, processCrashes, processSilent
        case workOutlivedLease, lockLost, renewalsUnanswered, requestsFail, callsFail
        case loadsSlow, hitRatioFell, memoryFull, memoryLarge
        /// An alert of the user's own fires.
        case alert
        /// A part could not be checked.
        case unchecked
        /// A check has not ended yet.
        case checking

        /// The built-in alerts for the same cause.
        package var alerts: [AlertRule] {
            switch self {
            case .tierFull: [.cacheTierFull]
            case .storeDown: [.storeDown]
            case .tierDown: [.cacheStoreUnavailable]
            case .busSilent: [.cacheBusSilent]
            case .loadsFail: [.cacheLoadErrors]
            case .deadLetters: [.deadLetters]
            case .partFailing: [.cachePartFailing]
            case .deadlock: [.deadlocks]
            case .holderBlocks: [.holderBlocks, .lockWaitLong, .lockWaitSlow]
            case .jobOverdue: [.jobNotRun]
            case .jobFailed: [.jobFailed]
            case .workOutlivedLease: [.workOutlivedLease]
            case .lockLost: [.lockLost]
            case .renewalsUnanswered: [.renewalsUnanswered]
            case .requestsFail: [.lockRequestsFail]
            case .loadsSlow: [.cacheLoadsSlow]
            case .hitRatioFell: [.cacheHitRateFell]
            case .memoryFull: [.cacheMemoryFull]
            case .memoryLarge: [.cacheMemoryLarge]
            case .unchecked: [.surveyStale]
            case .storeUnsafe, .jobOpenTimes, .callsFail, .processCrashes, .processSilent, .alert, .checking: []
            }
        }

        /// The server during whose outage every problem of this kind is to be expected.
        fileprivate var cause: Cause? {
            switch self {
            case .lockLost, .renewalsUnanswered, .requestsFail, .jobOverdue: .store
            case .tierDown, .busSilent, .processSilent: .tier
            default: nil
            }
        }

        fileprivate var status: HealthVerdict.Status {
            if self == .unchecked || self == .checking { return .unknown }
            if self == .storeUnsafe { return .critical }
            return self.alerts.contains { $0.severity == .critical } ? .critical : .warning
        }
    }

    /// What a problem is about.
    package enum Subject: Sendable, Hashable {
        case store, tier
        case lock(String)
        case job(String)
        case cache(String)
        case process(String)

        /// What it is, and its name.
        package var parts: (type: String, name: String?) {
            switch self {
            case .store: ("store", nil)
            case .tier: ("tier", nil)
            case .lock(let name): ("lock", name)
            case .job(let name): ("job", name)
            case .cache(let name): ("cache", name)
            case .process(let name): ("process", name)
            }
        }
    }

    /// A server whose outage explains other problems.
    package enum Cause: Sendable, CaseIterable {
        case store, tier

        /// Finds the server whose outage makes calls throw an error, by the error's type and code.
        init?(ofError error: String?) {
            switch error {
            case "CacheError(tierUnavailable)", "CacheError(tierRefused)": self = .tier
            case "CacheError(lockUnavailable)": self = .store
            case let error? where error.hasPrefix("LockError("): self = .store
            default: return nil
            }
        }
    }

    /// What is wrong.
    package let kind: Kind
    /// How bad it is.
    package var status: HealthVerdict.Status
    /// What it is about.
    package let subject: Subject
    /// What was observed; it contains names and messages that are not escaped.
    package let summary: String
    /// What to do.
    package var nextStep: String
    /// How many failures in a row stand behind it, for the alerts; 0 if they have stopped, or a retry may mend it.
    package var failures = 1
    /// The server whose outage would explain it, so that it then sends no alert of its own.
    package var cause: Cause?

    init(_ kind: Kind, of subject: Subject, saying summary: String, next nextStep: String) {
        self.kind = kind
        self.status = kind.status
        self.subject = subject
        self.summary = summary
        self.nextStep = nextStep
        // Most often, the tier is in the store.
        self.cause = kind == .tierDown && subject == .tier ? .store : kind.cause
    }

    /// The problem for scripts and the page.
    package var json: JSONValue {
        let (type, name) = self.subject.parts
        return .object([
            "kind": .string(self.kind.rawValue), "status": .string("\(self.status)"), "summary": .string(self.summary),
            "next_step": .string(self.nextStep), "subject": .object(["type": .string(type), "name": .optional(name)]),
        ])
    }
}

extension Alert {
    /// Whether the alert only repeats the verdict on health.
    package var followsVerdict: Bool { AlertRule.health.contains { $0.name == self.name } }
}
