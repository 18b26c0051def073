// SPDX-License-Identifier: Apache-2.0

/// Tells a task from the others that exist at the same time.
struct TaskID: Sendable, Hashable {
    private let hash: Int?

    /// The task of the caller.
    static var current: TaskID { withUnsafeCurrentTask { TaskID($0) } }

    init(_ task: UnsafeCurrentTask?) { self.hash = task?.hashValue }
}
