-- SPDX-License-Identifier: Apache-2.0
-- Renews the leases of several locks.
--
-- KEYS: lock and record of each lock. ARGV: id, lease, and the mode ('' for any) and token that the holder relies on,
-- for each lock; then minimum_token.
--
-- Returns for each lock 1 renewed, 2 renewed and asked to release, 3 and 4 the same in another mode than exclusive,
-- 5 and 6 the same in update mode for a reader or while an upgrade waits, 0 lost, -1 unknown.
local lock = open_lock(KEYS, #ARGV % 4 == 1 and ARGV[#ARGV] + 0 or 0)
local answers, record_ttl = {}, open_server().record_ttl
for i = 1, #KEYS / lock.step do
  lock.select(i)
  local id, lease, mode, token = ARGV[4 * i - 3], ARGV[4 * i - 2], ARGV[4 * i - 1], ARGV[4 * i] + 0
  local record, is_unreadable = get_record(lock)
  -- Data of another program at the key of one lock must not prevent the renewal of the locks that follow.
  local value = redis.pcall('GET', lock.key)
  local plain_token = value == id and record and string.match(record, UNDELAYED_RECORD)
  if type(value) == 'table' then
    answers[i] = 0
  elseif is_unreadable then
    -- The key itself contains an exclusive holder. Other holders were only in the record.
    answers[i] = value == id and call('PEXPIRE', lock.key, lease) or value == lock.SHARED and -1 or 0
  elseif plain_token and plain_token + 0 >= token then
    -- Fast path: for a plain hold without a lock delay, the record does not change.
    call('PEXPIRE', lock.key, lease)
    call('PEXPIRE', lock.record_key, record_ttl(plain_token + 0, lease))
    answers[i] = 1
  else
    lock.load(record)
    local is_used = lock.id ~= '' or lock.family ~= '' or lock.has_queue == 1
    if is_used or value == id then lock.begin_writes() end
    if is_used and value ~= id then
      value = lock.settle()
      if value ~= id and lock.family == '' then lock.save() end
    end
    answers[i] = 0
    if value == id and lock.id == id and lock.token < token then
      lock.save()
    elseif value == id then
      if lock.id == id then
        call('PEXPIRE', lock.key, lease)
      else
        lock.adopt(id, lease, lease)
      end
      lock.accepted, lock.expires, lock.lease = 1, lock.ms + lease, lease + 0
      lock.save()
      answers[i] = 1 + lock.revoked
    elseif lock.family ~= '' then
      local entry = call('HGET', lock.holders_key, id)
      local holder = lock.read_holder(entry)
      local has_mode = holder and (mode == '' or mode == holder.mode or mode == 's' and holder.mode == 'u')
      if has_mode and holder.token + 0 >= token then
        local _, revoked = lock.renew_holder(id, entry, lease)
        local is_stronger = holder.mode == 'u' and (mode == 's' or lock.upgrade_since > 0)
        answers[i] = (is_stronger and 5 or 3) + revoked
      end
      lock.save()
    end
  end
end
return answers
