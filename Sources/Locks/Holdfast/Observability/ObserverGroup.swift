// SPDX-License-Identifier: Apache-2.0

/// An observer that forwards events to several others, in order.
public struct ObserverGroup: LockObserver, StoreCallObserver, JobObserver {
    package let observers: [any LockObserver]

    /// Combines observers.
    ///
    /// - Parameter observers: The observers that receive the events.
    public init(_ observers: [any LockObserver]) { self.observers = observers }

    /// Forwards an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) {
        for observer in self.observers { observer.observe(event) }
    }

    /// Forwards a call of the store to the observers that want it.
    ///
    /// - Parameter call: The call.
    public func observe(_ call: StoreCall) {
        for observer in self.observers { observer.callObserver?.observe(call) }
    }

    /// Forwards an event of a scheduled job to the observers that want it.
    ///
    /// - Parameter event: The event.
    public func observe(job event: JobEvent) {
        for case let observer as any JobObserver in self.observers { observer.observe(job: event) }
    }

    /// Whether one of the observers wants the calls of the store.
    fileprivate var wantsCalls: Bool { self.observers.contains { $0.callObserver != nil } }
}

extension LockObserver {
    /// The log that this observer writes to, if it does.
    var logSink: (any LogSink)? {
        if let observer = self as? LoggingObserver { return observer.log.sink }
        return (self as? ObserverGroup)?.observers.lazy.compactMap(\.logSink).first
    }

    /// The observer if it wants the calls of the store.
    ///
    /// Calls are measured only then.
    var callObserver: (any StoreCallObserver)? {
        if let group = self as? ObserverGroup { return group.wantsCalls ? group : nil }
        return self as? any StoreCallObserver
    }
}
