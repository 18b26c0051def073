// SPDX-License-Identifier: Apache-2.0

/// The format of the output.
package enum OutputFormat: String, Sendable, CaseIterable {
    /// A table for people.
    case table
    /// One JSON value.
    case json
    /// A JSON value on each line.
    case jsonl
}
