-- SPDX-License-Identifier: Apache-2.0
-- Deletes values that are invalidated, so that the partner does not read them.
--
-- KEYS: the values. ARGV: the window.
for _, key in ipairs(KEYS) do redis.call('UNLINK', key) end
