// SPDX-License-Identifier: Apache-2.0
//
// SQLite's C interface, and what Swift cannot call of it: functions with a variable number of arguments, and macros that
// are function pointers.
#pragma once

#include <sqlite3.h>

// Headers from 3.29 on are enough to compile. The version of the library is checked when a file is opened.
#if SQLITE_VERSION_NUMBER < 3029000
#error "Holdfast needs SQLite 3.37 or later"
#endif

/// Closes a connection later without copying its write-ahead log into the database: for a log that others do not see any
/// more. Any thread that may use the connection.
void hf_sqlite_keep_log_apart(sqlite3 *connection);

/// Has a word in double quotation marks be a name, never a string. Any thread that may use the connection.
void hf_sqlite_refuse_quoted_texts(sqlite3 *connection);

/// The write-ahead log of a database, as a connection sees it.
typedef struct {
    /// The size at which a commit copies the log into the database, in pages.
    int limit;
    /// The size after the last commit of this connection.
    int pages;
} hf_sqlite_log;

/// Keeps the size of the write-ahead log up to date, and copies the log into the database whenever a commit leaves it with at
/// least `log->limit` pages. Any thread that may use the connection. `log` must exist until the connection is closed.
///
/// Before 3.51.3 SQLite may corrupt the database when a connection resets the log while another begins to copy it
/// (https://www.sqlite.org/wal.html#walresetbug). With those versions nobody writes during the copy.
void hf_sqlite_watch_log(sqlite3 *connection, hf_sqlite_log *log);

/// Binds a string, of which SQLite makes a copy. Any thread that may use the statement's connection.
int hf_sqlite_bind_text(sqlite3_stmt *statement, int index, const char *bytes, int length);

/// Binds bytes, of which SQLite makes a copy. Any thread that may use the statement's connection.
int hf_sqlite_bind_bytes(sqlite3_stmt *statement, int index, const void *bytes, int length);

/// Reports the SQL of each statement that ends on a connection; a null `report` stops that. Any thread that may use the
/// connection.
///
/// `sqlite3_profile` is deprecated, but unlike `sqlite3_trace_v2` it leaves the program's own tracing in place.
static inline void hf_sqlite_report_statements(
    sqlite3 *connection, void (*report)(void *context, const char *sql, sqlite3_uint64 nanoseconds), void *context) {
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wdeprecated-declarations"
    sqlite3_profile(connection, report, context);
#pragma clang diagnostic pop
}
