// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension PostgresFailure: LoggableError {
    /// The SQLSTATE alone, because the server's message can quote values.
    package var logText: String { "PostgresFailure (SQLSTATE \(self.state))" }
}
