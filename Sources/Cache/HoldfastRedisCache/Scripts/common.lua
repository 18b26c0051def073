-- SPDX-License-Identifier: Apache-2.0
-- The start of all scripts of the cache. Versions and generations are at least the time of the server's clock in µs.
-- They therefore increase even if the previous ones have expired.
local ZERO = '00000000000000000000'
local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000000 + tonumber(time[2])

-- Returns whether a reply reports a value of another type at the key, which belongs to another program.
local function is_foreign(reply) return type(reply) == 'table' and string.find(reply.err, 'WRONGTYPE', 1, true) end

-- Returns whether a reply reports that the server has no free memory.
local function is_full(reply) return reply.err and string.find(reply.err, 'OOM ', 1, true) end

-- Writes a key, also on a server without free memory, which runs all commands of a script after its first write.
local function store(key, value, ttl)
  local reply = redis.pcall('SET', key, value, 'PX', ttl)
  if not reply.err then return end
  if is_full(reply) then redis.pcall('DEL', key) end
  redis.call('SET', key, value, 'PX', ttl)
end

local function digits(number) return string.format('%016.0f', number) end
