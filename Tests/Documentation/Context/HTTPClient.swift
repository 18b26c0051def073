// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

let holdfast: HoldfastService = placeholder()
