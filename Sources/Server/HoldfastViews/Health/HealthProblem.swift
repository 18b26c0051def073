// SPDX-License-Identifier: Apache-2.0

package import HoldfastAlerts
package import HoldfastSupport

/// Something that keeps a verdict from being "well".
package struct HealthProblem: Sendable, Hashable {
    /// What is wrong; causes come before their effects.
    package enum Kind: String, Sendable, CaseIterable {
        case tierFull, storeDown, storeUnsafe, tierDown, busSilent, loadsFail, deadLetters, partFailing, deadlock,
            holderBlocks
        case jobOverdue, jobFailed, jobOpenTimes, processSilent, workOutlivedLease, lockLost, renewalsUnanswered,
            requestsFail
        case callsFail, loadsSlow, hitRatioFell, memoryFull, memoryLarge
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
            case .storeUnsafe, .jobOpenTimes, .callsFail, .processSilent, .alert, .checking: []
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
    package let nextStep: String

    init(_ kind: Kind, of subject: Subject, saying summary: String, next nextStep: String) {
        (self.kind, self.status, self.subject, self.summary, self.nextStep) = (
            kind, kind.status, subject, summary, nextStep
        )
    }

    /// The problem for scripts and the page.
    package var json: JSONValue {
        let (type, name): (String, String?) =
            switch self.subject {
            case .store: ("store", nil)
            case .tier: ("tier", nil)
            case .lock(let name): ("lock", name)
            case .job(let name): ("job", name)
            case .cache(let name): ("cache", name)
            case .process(let name): ("process", name)
            }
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
