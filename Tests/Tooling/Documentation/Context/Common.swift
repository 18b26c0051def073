// SPDX-License-Identifier: Apache-2.0

// What the samples of the documentation use without saying where it comes from. Compiled by check.py only.

import Holdfast
import HoldfastCache
import HoldfastCore

/// A value that a sample needs and nobody computes: samples are type-checked, never run.
func placeholder<Value>() -> Value { fatalError("samples do not run") }

let locks: LockService = placeholder()
