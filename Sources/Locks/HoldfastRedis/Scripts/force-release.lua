-- SPDX-License-Identifier: Apache-2.0
-- Takes the lock from its holders.
--
-- KEYS: lock, record. ARGV: minimum_token.
--
-- Returns the former holders; or an error if the key contains data of another program, which stays.
local lock = open_lock(KEYS, (ARGV[1] or 0) + 0)
lock.load(call('GET', lock.record_key))
local value = lock.settle()
local refusal = lock.refuse_data(value, true)
if refusal then return refusal end
local reply = lock.append_holders({}, value, 0)
if value then
  if value == lock.id then
    lock.remember_end(lock.id, true)
    if lock.channel ~= '' then lock.publish(lock.channel, 'l ' .. lock.id) end
    if lock.accepted == 1 and lock.delay > 0 then lock.delay_after(lock.ms, lock.delay) end
  elseif lock.family ~= '' then
    local all = call('HGETALL', lock.holders_key)
    for i = 1, #all, 2 do
      local holder = lock.read_holder(all[i + 1])
      if holder and holder.accepted == '1' and holder.delay ~= '0' then lock.delay_after(lock.ms, holder.delay) end
      lock.remember_end(all[i], true)
      -- The record contains only the last 16 ended requests.
      if i + 2 * 16 < #all then
        call('SET', lock.tombstone .. all[i], '1', 'PX', 60000)
        lock.tombstones_until = lock.ms + 60000
      end
      if holder and holder.channel ~= '' then lock.publish(holder.channel, 'l ' .. all[i]) end
    end
    call('DEL', lock.holders_key, lock.ends_key)
  end
  lock.delete_key()
  lock.clear()
  lock.settle(true)
end
lock.save()
return reply
