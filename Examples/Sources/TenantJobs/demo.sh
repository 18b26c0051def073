#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Runs the program, and checks that only the job of the remaining tenant goes on.
set -eu

output=$(TenantJobs)
echo "$output"
echo "$output" | grep -q 'settles birch'
[ "$(echo "$output" | sed '1,/has left/d' | sort -u)" = 'settles acme' ]
echo 'ok: the job of birch has ended, and that of acme goes on'
