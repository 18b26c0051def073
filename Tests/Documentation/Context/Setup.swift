// SPDX-License-Identifier: Apache-2.0

import ServiceLifecycle

let server: any Service = placeholder()
