-- SPDX-License-Identifier: Apache-2.0
-- Finds out whether a server of a majority was emptied while it ran, which its uptime does not show.
--
-- A server without a high-water mark is new, has restarted, or was emptied. Only its statistics tell the last case from
-- the others, and they do not say when it happened. So the time counts from the first script that misses the mark.
--   hf:o:{}:emptied  string: expires a day after that time, which is the longest restart guard

-- Returns how many milliseconds ago the server was emptied, or nil. It must run before a script grants a lock.
local function read_time_since_emptied()
  local key, day = 'hf:o:{}:emptied', 86400000
  local left = redis.pcall('PTTL', key)
  if type(left) == 'number' and left >= 0 then return math.max(0, day - left) end
  if redis.pcall('EXISTS', SERVER_MARK_KEY) ~= 0 then return nil end

  local statistics = redis.pcall('INFO', 'commandstats')
  local was_emptied = type(statistics) ~= 'string' or not string.find(statistics, 'cmdstat_', 1, true)
  for _, command in ipairs({ 'flushall', 'flushdb', 'swapdb', 'replicaof', 'slaveof' }) do
    was_emptied = was_emptied or string.find(statistics, 'cmdstat_' .. command .. ':calls=[1-9]')
  end
  if not was_emptied then return nil end
  -- The mark is below all tokens. It keeps the next scripts from finding the same loss again.
  if not redis.pcall('SET', key, '', 'PX', day).err then redis.pcall('SET', SERVER_MARK_KEY, '0000000000000000') end
  return 0
end
