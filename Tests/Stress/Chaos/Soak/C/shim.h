// SPDX-License-Identifier: Apache-2.0
#include <malloc.h>
#include <postgresql/libpq-fe.h>
