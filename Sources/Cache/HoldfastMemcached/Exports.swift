// SPDX-License-Identifier: Apache-2.0

@_exported public import HoldfastConnection
// Exports the types in the signatures of the tier, so that `import HoldfastMemcached` is enough.
@_exported public import HoldfastCore
