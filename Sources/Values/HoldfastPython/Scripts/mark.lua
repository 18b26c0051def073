-- SPDX-License-Identifier: Apache-2.0
-- Invalidates entries by a new mark.
--
-- KEYS: the marks of the namespace; for a tag also the mark of the tag. ARGV: 'tag', 'prefix' or 'all'; how long to
-- keep the mark, in ms; the prefix. Returns the new mark.
--
-- The marks are a hash: current, the highest mark; all, the one of the last invalidation of everything; and for each
-- prefix, after the letter p, its mark and its end in µs. The mark of a prefix replaces those of longer prefixes that
-- start with it. 'all' replaces those of all prefixes, and is also used when there are too many.
local scope, keep, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local marks = redis.call('HGETALL', KEYS[1])
local current, count = 0, 0
for at = 1, #marks, 2 do
  local field, text = marks[at], marks[at + 1]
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
local mark = math.max(current + 1, now)
local life = math.max(keep, redis.call('PTTL', KEYS[1]))
-- A server without free memory runs all commands of a script after its first write.
redis.call('PEXPIRE', KEYS[1], life)
if scope == 'prefix' and (prefix == '' or count >= MAXIMUM_PREFIXES) then scope = 'all' end
if scope == 'all' then
  redis.call('DEL', KEYS[1])
  redis.call('HSET', KEYS[1], 'all', digits(mark))
elseif scope == 'prefix' then
  redis.call('HSET', KEYS[1], 'p' .. prefix, digits(mark) .. ' ' .. digits(now + keep * 1000))
else
  redis.call('SET', KEYS[2], digits(mark), 'PX', math.max(keep, redis.call('PTTL', KEYS[2])))
end
redis.call('HSET', KEYS[1], 'current', digits(mark))
redis.call('PEXPIRE', KEYS[1], life)
return mark
