-- SPDX-License-Identifier: Apache-2.0
-- Invalidates entries by a new generation.
--
-- KEYS: the generations of the namespace; for a tag also the generation of the tag. ARGV: 'tag', 'prefix' or 'all'; how
-- long to keep the generation, in ms; the prefix; the window. Returns the new generation.
--
-- The generations are a hash: current, the highest one; all, that of the last invalidation of everything; and for each
-- prefix, after the letter p, its generation and its end in µs. The generation of a prefix replaces those of longer
-- prefixes that start with it. 'all' replaces those of all prefixes, and is also used when there are too many.
local scope, keep, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local generations = redis.call('HGETALL', KEYS[1])
local current, count = 0, 0
for at = 1, #generations, 2 do
  local field, text = generations[at], generations[at + 1]
  if field == 'current' then
    current = tonumber(text)
  elseif string.sub(field, 1, 1) == 'p' then
    local is_longer = scope == 'prefix' and string.sub(field, 2, #prefix + 1) == prefix
    if is_longer or tonumber(string.sub(text, 22)) <= now then
      redis.call('HDEL', KEYS[1], field)
    else
      count = count + 1
    end
  end
end
if scope == 'tag' then current = math.max(current, tonumber(redis.call('GET', KEYS[2]) or 0)) end
local generation = math.max(current + 1, now)
local ttl = math.max(keep, redis.call('PTTL', KEYS[1]))
-- A server without free memory runs all commands of a script after its first write.
redis.call('PEXPIRE', KEYS[1], ttl)
if scope == 'prefix' and (prefix == '' or count >= MAXIMUM_PREFIXES) then scope = 'all' end
if scope == 'all' then
  redis.call('DEL', KEYS[1])
  redis.call('HSET', KEYS[1], 'all', digits(generation))
elseif scope == 'prefix' then
  redis.call('HSET', KEYS[1], 'p' .. prefix, digits(generation) .. ' ' .. digits(now + keep * 1000))
else
  redis.call('SET', KEYS[2], digits(generation), 'PX', math.max(keep, redis.call('PTTL', KEYS[2])))
end
redis.call('HSET', KEYS[1], 'current', digits(generation))
redis.call('PEXPIRE', KEYS[1], ttl)
return generation
