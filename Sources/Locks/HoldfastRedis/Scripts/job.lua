-- SPDX-License-Identifier: Apache-2.0
-- Writes the record of a schedule, unless the server has one with a higher version; see StoredJob.
--
-- KEYS: lock, hf:{x}:j. ARGV: id of the holder, record, time to live in milliseconds.
--
-- Returns 1 if the request holds the lock, and otherwise 0.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
local version = '^' .. string.rep('%d', 32)
local known = string.match(redis.call('GET', KEYS[2]) or '', version)
if known and known > string.match(ARGV[2], version) then return 1 end
-- A server without free memory permits this write, and then the other writes of the script too.
redis.call('DEL', KEYS[2])
redis.call('SET', KEYS[2], ARGV[2], 'PX', ARGV[3])
return 1
