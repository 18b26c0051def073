// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Gives values that tests collect across tasks.
package final class Collector<Value: Sendable>: Sendable {
    private let items = Mutex<[Value]>([])

    package init() {}

    package func append(_ value: Value) { self.items.withLock { $0.append(value) } }
    package var values: [Value] { self.items.withLock { $0 } }
}
