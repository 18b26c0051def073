// SPDX-License-Identifier: Apache-2.0

// PostgresPool and PostgresSettings, so that one import is enough.
@_exported public import HoldfastPostgresClient
