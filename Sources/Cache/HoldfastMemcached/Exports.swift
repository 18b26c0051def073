// SPDX-License-Identifier: Apache-2.0

@_exported public import HoldfastConnection
// Exports the types that configure connections, so that `import HoldfastMemcached` is enough.
@_exported public import HoldfastCore
