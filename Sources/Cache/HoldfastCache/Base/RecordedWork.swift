// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Work whose result is recorded so that it is not repeated, such as a request with an idempotency key.
///
/// If such work ends with an error, it runs again. So what fails after its effect must not become its error.
package enum RecordedWork {
    /// Whether the current task does such work.
    @TaskLocal package static var isRunning = false
    /// The pauses between the attempts of a write that follows the effect.
    package static let pauses = RetrySchedule(base: .milliseconds(200), cap: .milliseconds(200))
}
