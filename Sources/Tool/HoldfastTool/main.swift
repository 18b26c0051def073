// SPDX-License-Identifier: Apache-2.0

import HoldfastCommands

await HoldfastProgram.main()
