// SPDX-License-Identifier: Apache-2.0
// Debian has the header in a folder; Homebrew names its folder through pkg-config.
#if __has_include(<postgresql/libpq-fe.h>)
#include <postgresql/libpq-fe.h>
#else
#include <libpq-fe.h>
#endif

// Pipelines came with libpq 14, and Swift cannot ask for a macro.
#ifdef LIBPQ_HAS_PIPELINING
static inline int holdfast_has_pipelines(void) { return 1; }
static inline int holdfast_enter_pipeline(PGconn *connection) { return PQenterPipelineMode(connection); }
static inline int holdfast_sync_pipeline(PGconn *connection) { return PQpipelineSync(connection); }
static inline int holdfast_exit_pipeline(PGconn *connection) { return PQexitPipelineMode(connection); }
static inline int holdfast_is_sync(const PGresult *result) { return PQresultStatus(result) == PGRES_PIPELINE_SYNC; }
#else
static inline int holdfast_has_pipelines(void) { return 0; }
static inline int holdfast_enter_pipeline(PGconn *connection) { return 0; }
static inline int holdfast_sync_pipeline(PGconn *connection) { return 0; }
static inline int holdfast_exit_pipeline(PGconn *connection) { return 0; }
static inline int holdfast_is_sync(const PGresult *result) { return 0; }
#endif
