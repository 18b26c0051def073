#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# The work is done by a child process of the command, and ignores TERM.
# shellcheck disable=SC1091,SC2016
. ./holdfast.sh
work='trap "" TERM; sleep "$1" & while kill -0 $! 2>/dev/null; do echo "$HOLDFAST_FENCING_TOKEN shell" >>"$0.log"; sleep 0.05; done'
HOLDFAST_LEASE=$2 with_lock "$1" sh -c 'sh -c "$0" "$@"; exit' "$work" "$1" "$3"
