// SPDX-License-Identifier: Apache-2.0
// Debian has the header in a folder; Homebrew names its folder through pkg-config.
#if __has_include(<postgresql/libpq-fe.h>)
#include <postgresql/libpq-fe.h>
#else
#include <libpq-fe.h>
#endif
