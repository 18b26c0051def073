// SPDX-License-Identifier: Apache-2.0

#if Tracing
import HoldfastCore
import HoldfastSystem
public import Tracing

/// Records lock events as spans of swift-distributed-tracing.
///
/// The span `LockNames.acquireSpan` covers the wait for a lock, and `LockNames.holdSpan` the time for which it is
/// held. Spans are recorded when they have ended, as children of the current span of the calling task.
public struct TracingObserver: LockObserver {
    private let tracer: (any Tracer)?

    /// Creates an observer.
    ///
    /// - Parameter tracer: The tracer that receives the spans; by default that of the process at the time of each
    ///   event.
    public init(tracer: (any Tracer)? = nil) { self.tracer = tracer }

    /// Records an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) {
        switch event {
        case .acquired(let acquisition):
            self.record(LockNames.acquireSpan, lasting: acquisition.waited) { span in
                Self.describe(acquisition.grant, in: span)
                span.attributes[LockNames.lockOutcome] = acquisition.path.rawValue
            }
        case .notAcquired(let failure):
            self.record(LockNames.acquireSpan, lasting: failure.waited) { span in
                span.attributes[LockNames.resource] = failure.resource.nameInLogs
                span.attributes[LockNames.lockMode] = failure.mode.description
                span.attributes[LockNames.lockOutcome] = failure.outcome.rawValue
                if failure.outcome == .failed, let error = failure.error { span.recordError(Self.traced(error)) }
            }
        case .released(let grant, let reply, let held):
            self.record(LockNames.holdSpan, lasting: held) { span in
                Self.describe(grant, in: span)
                span.attributes[LockNames.lockOutcome] = reply.rawValue
            }
        case .converted(let grant, let waited):
            self.record(LockNames.convertSpan, lasting: waited) { span in Self.describe(grant, in: span) }
        case .renewed, .lost, .revokeRequested, .abandoned, .outlived, .cleanUpFailed, .deadlock, .signalsInterrupted:
            return
        }
    }

    private func record(_ name: String, lasting duration: Duration, describe: (any Span) -> Void) {
        let end = DefaultTracerClock().now.nanosecondsSinceEpoch
        let length = UInt64(max(0, duration.nanoseconds))
        let start = Moment(end > length ? end - length : 0)
        let tracer: any Tracer = self.tracer ?? InstrumentationSystem.tracer
        let span = Self.start(name, at: start, with: tracer)
        describe(span)
        span.end(at: Moment(end))
    }

    private static func start(_ name: String, at start: Moment, with tracer: some Tracer) -> any Span {
        tracer.startSpan(
            name,
            context: .current ?? .topLevel,
            ofKind: .client,
            at: start,
            function: #function,
            file: #fileID,
            line: #line
        )
    }

    private static func describe(_ grant: Grant, in span: any Span) {
        span.attributes[LockNames.resource] = grant.resource.nameInLogs
        span.attributes[LockNames.lockMode] = grant.mode.description
        span.attributes[LockNames.owner] = grant.owner.description
        span.attributes[LockNames.fencingToken] = Int64(clamping: grant.fencingToken.rawValue)
    }

    /// Returns an error whose text is that of the log.
    private static func traced(_ error: any Error) -> LockError {
        let text = ErrorText.forLog(error)
        guard let code = (error as? LockError)?.code else { return LockError(.storeUnavailable, text) }
        return LockError(code, String(text.trimmingPrefix("\(code): ")))
    }

    /// A point in wall-clock time, which spans require.
    private struct Moment: TracerInstant {
        let nanosecondsSinceEpoch: UInt64

        init(_ nanosecondsSinceEpoch: UInt64) { self.nanosecondsSinceEpoch = nanosecondsSinceEpoch }

        static func < (left: Moment, right: Moment) -> Bool {
            left.nanosecondsSinceEpoch < right.nanosecondsSinceEpoch
        }
    }
}
#endif
