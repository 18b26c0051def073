-- SPDX-License-Identifier: Apache-2.0
-- Deletes values that are invalidated, so that the partner does not read them.
--
-- KEYS: the values. ARGV: the window.
for _, key in ipairs(KEYS) do
  -- A key of another type is no value of a cache.
  if type(redis.pcall('STRLEN', key)) == 'number' then redis.call('UNLINK', key) end
end
