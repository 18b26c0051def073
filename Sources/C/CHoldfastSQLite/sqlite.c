// SPDX-License-Identifier: Apache-2.0
#include "CHoldfastSQLite.h"
#include <stddef.h>

void hf_sqlite_keep_log_apart(sqlite3 *connection) {
    // https://www.sqlite.org/c3ref/c_dbconfig_defensive.html#sqlitedbconfignockptonclose
    sqlite3_db_config(connection, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
}

void hf_sqlite_refuse_quoted_texts(sqlite3 *connection) {
    sqlite3_db_config(connection, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
    sqlite3_db_config(connection, SQLITE_DBCONFIG_DQS_DML, 0, NULL);
}

static int after_commit(void *context, sqlite3 *connection, const char *database, int pages) {
    hf_sqlite_log *log = context;
    log->pages = pages;
    if (pages >= log->limit) {
        // FULL takes the writer's lock before it looks at the log; that it was busy is no failure of the commit.
        int mode = sqlite3_libversion_number() >= 3051003 ? SQLITE_CHECKPOINT_PASSIVE : SQLITE_CHECKPOINT_FULL;
        sqlite3_wal_checkpoint_v2(connection, database, mode, NULL, NULL);
    }
    return SQLITE_OK;
}

void hf_sqlite_watch_log(sqlite3 *connection, hf_sqlite_log *log) {
    sqlite3_wal_hook(connection, after_commit, log);
}

int hf_sqlite_bind_text(sqlite3_stmt *statement, int index, const char *bytes, int length) {
    // An empty string of Swift may have no address, which would mean null to SQLite.
    return sqlite3_bind_text(statement, index, bytes ? bytes : "", length, SQLITE_TRANSIENT);
}

int hf_sqlite_bind_bytes(sqlite3_stmt *statement, int index, const void *bytes, int length) {
    return sqlite3_bind_blob(statement, index, bytes ? bytes : "", length, SQLITE_TRANSIENT);
}
