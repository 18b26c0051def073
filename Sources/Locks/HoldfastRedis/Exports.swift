// SPDX-License-Identifier: Apache-2.0

// Exports the types that configure connections, so that `import HoldfastRedis` is enough.
@_exported public import HoldfastRedisClient
