// SPDX-License-Identifier: Apache-2.0

// Exports the types that configure connections, so that `import HoldfastMemcached` is enough.
@_exported public import HoldfastCore
@_exported public import HoldfastMemcachedClient
