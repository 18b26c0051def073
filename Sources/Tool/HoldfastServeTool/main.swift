// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole

#if Hummingbird
import ArgumentParser
import HoldfastCommands

Reloading.catchSignal()
await CommandRunner.run {
    try ServeCommand.parseAsRoot()
} otherwise: { error in
    ServeCommand.exit(withError: error)
}
#else
CommandFailure(ExitStatus.software, message: "this program was built without the package trait Hummingbird").end()
#endif
