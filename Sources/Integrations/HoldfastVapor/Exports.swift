// SPDX-License-Identifier: Apache-2.0

// Locks, caches and PostgreSQL, so that one import is enough. All else in this module needs the trait `Vapor`.
@_exported public import HoldfastPostgresKit
@_exported public import HoldfastWeb
