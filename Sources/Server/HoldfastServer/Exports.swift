// SPDX-License-Identifier: Apache-2.0

// CacheOperator, which the routes for caches take.
@_exported public import HoldfastOperators
