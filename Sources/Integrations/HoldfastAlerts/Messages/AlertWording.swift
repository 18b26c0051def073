// SPDX-License-Identifier: Apache-2.0

/// The sentence and the next step of one problem, which are more exact than those of a rule.
package struct AlertWording: Sendable, Hashable {
    /// The most characters of each text; an error can have any length.
    private static let limit = 500

    let summary: String
    let nextStep: String

    /// Creates the wording from texts that can contain names and messages from outside.
    package init(summary: String, nextStep: String) {
        self.summary = AlertText.line(AlertText.short(summary, limit: Self.limit))
        self.nextStep = AlertText.line(AlertText.short(nextStep, limit: Self.limit))
    }
}
