// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
import HoldfastSystem

/// What this machine knows of a process that a store names.
package enum LocalProcess {
    /// Whether a process was one of this machine and is not there any more.
    ///
    /// Only for people: a container with the host's name sees other process ids.
    package static func hasEnded(_ process: ProcessIdentity) -> Bool {
        let host = ProcessIdentity.current(instance: 0).host
        return process.pid > 0 && process.host == host && kill(process.pid, 0) != 0 && errno == ESRCH
    }
}
