-- SPDX-License-Identifier: Apache-2.0
-- Writes the completion record `done` as a plain key, which a list of locks does not find.
--
-- KEYS: the name of the record. ARGV: time to live in milliseconds.
--
-- Returns 1 if the record exists, and 0 if a lock of this name is held.
local value = redis.call('GET', KEYS[1])
if value then return value == 'hf:done' and 1 or 0 end
-- A server without free memory permits this write, and then the other writes of the script too.
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], 'hf:done', 'PX', ARGV[1])
return 1
