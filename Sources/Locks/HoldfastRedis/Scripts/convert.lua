-- SPDX-License-Identifier: Apache-2.0
-- Changes the mode of a held lock.
--
-- KEYS: lock, record. ARGV: id; mode; whether to wait: no (f), for a message (q), or by polling (p); references of the
-- locks that the owner holds; number of this conversion; minimum_token.
--
-- In a migrating slot, one of several holders can become exclusive. The reverse needs keys that cannot be created
-- there, and fails before anything changes. A late copy of a conversion cannot be distinguished from a new one there.
--
-- Returns the token; 0 if the lock is lost; the negative number of a later conversion if this one is a late copy; or {
-- 1 waiting or 2 busy, 0, when to ask again, holder… }.
local id, mode, waits, holding, number = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]
local lock = open_lock(KEYS, (ARGV[6] or 0) + 0)
lock.load(call('GET', lock.record_key))
local try = lock.is_migrating and redis.pcall or call
local last = try('GET', lock.tombstone .. id .. ':c')
last = type(last) == 'string' and tonumber(last)
if last and last > number + 0 then return -last end
if mode ~= 'x' then lock.begin_writes() end
try('SET', lock.tombstone .. id .. ':c', number, 'PX', 60000)

local value = lock.settle()
if value == id and lock.id ~= id then lock.adopt(id, call('PTTL', lock.key), 0) end
local entry = lock.family ~= '' and call('HGET', lock.holders_key, id)
local holder = lock.read_holder(entry)
local present, token = 'x', lock.token
if entry then
  present, token = holder.mode, holder.token + 0
elseif lock.id ~= id then
  lock.save()
  return 0
end

if present ~= mode then
  local others = holder and call('ZCARD', lock.ends_key) - 1 or 0
  local family = string.sub(mode, 1, 1)
  -- A holder whose lease ended may not have noticed it yet, so a new writer waits until the lock delay is over.
  if (mode == 'x' and lock.delayed_until > 0) or
    others > 0 and not ((family == 'p' and lock.family == 'p' and others < tonumber(string.sub(mode, 2))) or
    (lock.family == 's' and (family == 's' or (family == 'u' and (lock.updater == '' or lock.updater == id))))) then
    local verdict, wait = 2, 0
    if waits ~= 'f' and mode == 'x' and present == 'u' then
      verdict, lock.upgrade_holding = 1, holding
      if lock.upgrade_since == 0 then lock.upgrade_since = lock.us end
      local ends = call('ZRANGE', lock.ends_key, 0, 1, 'WITHSCORES')
      if others > 0 then wait = math.max(0, (ends[1] == id and ends[4] or ends[2]) - lock.ms) end
      if waits == 'p' then wait = math.min(wait, 100) end
      if lock.delayed_until > lock.ms then wait = math.max(wait, lock.delayed_until - lock.ms) end
    end
    lock.save()
    return lock.append_holders({ verdict, 0, wait }, lock.SHARED, MAXIMUM_BLOCKERS, id)
  end
  if mode == 'x' then
    lock.make_exclusive(id)
    token = lock.token
  elseif holder then
    holder.mode = mode
    lock.set_holder(id, holder)
  else
    -- Renewals of an exclusive lock change only its key, so the record does not contain the current lease.
    local remaining = call('PTTL', lock.key)
    local ends = remaining < 0 and lock.expires or lock.ms + math.max(1, remaining)
    holder = {
      mode = mode, token = token, since = lock.since, delay = string.format('%.0f', lock.delay),
      accepted = lock.accepted, revoked = lock.revoked, priority = lock.priority, channel = lock.channel,
      owner = lock.owner,
    }
    lock.clear()
    lock.delete_holders()
    lock.set_holder(id, holder)
    call('ZADD', lock.ends_key, ends, id)
  end
end
if id == lock.updater then lock.upgrade_since, lock.upgrade_holding = 0, '' end
lock.grant_next(true)
lock.save()
return token
