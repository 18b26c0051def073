// SPDX-License-Identifier: Apache-2.0

public import Holdfast

/// Records slow loads, writes to the source, and steps of shared caches.
extension SlowOperationLog: CacheObserver {
    /// Records the event if it was slow.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: CacheEvent) {
        switch event {
        case .loaded(let cache, let duration, _): self.record("load", of: "cache \(cache)", duration: duration)
        case .loadFailed(let cache, let duration, let error):
            self.record("load", of: "cache \(cache)", duration: duration, error: error)
        case .timed(let cache, let step, let duration):
            self.record(step.rawValue, of: "cache \(cache)", duration: duration)
        case .written(let cache, _, let duration): self.record("write", of: "cache \(cache)", duration: duration)
        default: break
        }
    }
}
