-- SPDX-License-Identifier: Apache-2.0
-- Replaces the description of the owner of a grant and its channel, when its lock is detached or resumed.
--
-- KEYS: lock, record. ARGV: id, owner, channel.
--
-- Returns 1 if the request holds the lock, otherwise 0.
local id, owner, channel = ARGV[1], ARGV[2], ARGV[3]
local lock = open_lock(KEYS, 0)
lock.load(call('GET', lock.record_key))
local holder = lock.family ~= '' and lock.get_holder(id)
if not holder and (lock.id ~= id or call('GET', lock.key) ~= id) then return 0 end
lock.begin_writes()
if holder then
  holder.owner, holder.channel = owner, channel
  call('HSET', lock.holders_key, id, lock.write_holder(holder))
else
  lock.owner, lock.channel = owner, channel
  -- Renewals of a plain hold leave the end in its record as it was.
  lock.expires = lock.ms + math.max(call('PTTL', lock.key), 0)
end
lock.save()
return 1
