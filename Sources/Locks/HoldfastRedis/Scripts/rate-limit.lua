-- SPDX-License-Identifier: Apache-2.0
-- Takes permits of a rate limit, if enough are free.
--
-- The key contains the arrival time, when all permits will be free again, as SECONDS.NANOSECONDS of the server's clock.
-- It expires at that time. RateLimit describes the rule. All times are in nanoseconds. They are differences of at most
-- 100 days, which Lua's numbers represent exactly.
--
-- KEYS: hf:{x}:r. ARGV: time until the wanted permits become free; time until all permits become free.
--
-- Returns { 1 if the permits were taken or 0, time until all permits are free }.
local cost, recovery = ARGV[1] + 0, ARGV[2] + 0
local clock = redis.call('TIME')
local seconds, nanoseconds = clock[1] + 0, clock[2] * 1000
-- A value that cannot be read counts as missing.
local whole, part = string.match(redis.call('GET', KEYS[1]) or '', '^(%d+)%.(%d+)$')
local ahead = whole and math.max(0, (whole - seconds) * 1000000000 + (part - nanoseconds)) or 0
-- The arrival time is later than the limit permits if the clock was set back, or if another limit was used before.
local used = math.min(ahead, recovery)
local is_allowed = used <= recovery - cost
if is_allowed then used = used + cost end
if used ~= ahead then
  local sum = nanoseconds + used
  part = sum % 1000000000
  local arrival = string.format('%.0f.%09.0f', seconds + (sum - part) / 1000000000, part)
  redis.call('SET', KEYS[1], arrival, 'PX', string.format('%.0f', math.ceil(used / 1000000)))
end
return { is_allowed and 1 or 0, used }
