// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// The mode of a held lock.
///
/// It is never weaker than that of a handle, and never stronger than that in the store. So a downgrade counts before
/// it is sent, and an upgrade after its reply.
extension LeaseCore {
    /// What the store is being told about the mode; one thing at a time.
    enum Change {
        case upgrade
        /// The mode that the lock already has in this process.
        case confirmation
    }

    /// The renewal that states the present mode and token.
    var renewal: Renewal {
        self.state.withLock { Renewal(key: self.key, lease: self.lease, mode: $0.mode, fencingToken: $0.token) }
    }

    /// Whether the store may have a stronger mode, or a waiting upgrade.
    var isModeUnconfirmed: Bool { self.state.withLock { $0.isModeUnconfirmed } }
    /// Whether a conversion was ever begun.
    var wasConverted: Bool { self.state.withLock { $0.wasConverted } }

    /// Lets a handle rely on exclusive mode if the lock has it.
    func joinExclusive(_ handle: HandleModes.Handle) -> Bool {
        self.state.withLock { state in
            guard state.mode == .exclusive else { return false }
            state.relyOnExclusive(handle)
            return true
        }
    }

    /// Records that a handle needs only a weaker mode; ``weaken()`` applies it.
    func downgrade(_ handle: HandleModes.Handle, to mode: LockMode) throws(LockError) {
        try self.state.withLock { state throws(LockError) in
            guard state.mode == mode || mode != .exclusive && state.mode.covers(mode) else {
                throw LockError(.invalidArgument, "a lock held as \(state.mode) cannot be downgraded to \(mode)")
            }
            guard state.change != .upgrade || state.mode == mode else { throw self.conflict }
            guard state.handles[handle] != nil, !mode.isPermit else { return }
            state.handles[handle] = mode
            state.wantsDowngrade = true
        }
    }

    /// Gives the lock the strongest mode of its handles, if one of them has asked for a downgrade.
    ///
    /// - Returns: Whether the mode has changed.
    func weaken() -> Bool {
        let news = self.state.withLock { state -> News? in
            guard state.wantsDowngrade, state.isHeld, state.change != .upgrade else { return nil }
            guard let news = state.convert(to: state.handles.strongest, token: state.token) else { return nil }
            state.isModeUnconfirmed = true
            return news
        }
        news?.deliver()
        return news != nil
    }

    /// Starts a change, unless another one is in progress.
    ///
    /// - Returns: The other change, or `nil` if this one has started.
    func begin(_ change: Change) -> Change? {
        self.state.withLock { state in
            if let other = state.change { return other }
            state.change = change
            state.wasConverted = true
            return nil
        }
    }

    func endChange() { self.state.withLock { $0.change = nil } }

    /// Records that an upgrade is about to be sent, after which the token in the store is unknown.
    func doubtMode() {
        self.state.withLock { state in
            state.isModeUnconfirmed = true
            state.isTokenUnconfirmed = true
        }
    }

    /// The conversion that gives the store the present mode; `nil` if it has it.
    var confirmation: Conversion? {
        self.state.withLock { state in
            guard state.isModeUnconfirmed else { return nil }
            var conversion = Conversion(self.key, to: state.mode)
            conversion.fencingToken = state.isTokenUnconfirmed ? nil : state.token
            return conversion
        }
    }

    /// Records the mode and the token that the store has reported.
    ///
    /// - Parameters:
    ///   - mode: The mode in the store.
    ///   - token: The token in the store.
    ///   - upgrader: The handle whose upgrade this completes, if any.
    func confirm(_ mode: LockMode, token: FencingToken, upgrader: HandleModes.Handle? = nil) {
        let news = self.state.withLock { state in
            if let upgrader { state.relyOnExclusive(upgrader) }
            let news = state.convert(to: upgrader == nil ? state.mode : mode, token: token)
            state.isModeUnconfirmed = state.mode != mode
            state.isTokenUnconfirmed = false
            return news
        }
        news?.deliver()
    }

    /// The error of a conversion during an upgrade.
    var conflict: LockError {
        LockError(.upgradeConflict, "another task is changing the mode of this lease on \(self.key.resource)")
    }
}

extension LeaseCore.State {
    fileprivate mutating func relyOnExclusive(_ handle: HandleModes.Handle) {
        if self.handles[handle] != nil { self.handles[handle] = .exclusive }
        self.wantsDowngrade = false
    }

    /// - Returns: The event, or `nil` if nothing has changed.
    fileprivate mutating func convert(to mode: LockMode, token: FencingToken) -> LeaseCore.News? {
        guard self.mode != mode || self.token != token else { return nil }
        self.mode = mode
        self.token = token
        return LeaseCore.News(events: [.converted(mode, token)], listeners: Array(self.listeners.values))
    }
}
