// SPDX-License-Identifier: Apache-2.0
#include <zdict.h>
#include <zstd.h>
#include <zstd_errors.h>

// Macros that Swift cannot see: a frame does not state its size, and its header cannot be read.
static const unsigned long long holdfast_zstd_size_unknown = ZSTD_CONTENTSIZE_UNKNOWN;
static const unsigned long long holdfast_zstd_size_error = ZSTD_CONTENTSIZE_ERROR;
