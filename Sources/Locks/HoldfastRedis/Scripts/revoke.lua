-- SPDX-License-Identifier: Apache-2.0
-- Asks the holders to release the lock.
--
-- KEYS: lock, record.
--
-- Returns { number of holders that received the message, holder… }, or an error if the key contains data of another
-- program.
local lock = open_lock(KEYS, 0)
lock.load(call('GET', lock.record_key))
local value = lock.settle()
local refusal = lock.refuse_data(value, true)
if refusal then return refusal end
local reached = 0
-- Returns 1 if a client received the message, otherwise 0.
local function ask(channel, id) return math.max(math.min(lock.publish(channel, 'r ' .. id), 1), 0) end
if value and value == lock.id then
  lock.revoked = 1
  if lock.channel ~= '' then reached = ask(lock.channel, lock.id) end
elseif lock.family ~= '' then
  local all = call('HGETALL', lock.holders_key)
  for i = 1, #all, 2 do
    local holder = lock.read_holder(all[i + 1])
    if holder then
      holder.revoked = 1
      lock.set_holder(all[i], holder)
      if holder.channel ~= '' then reached = reached + ask(holder.channel, all[i]) end
    end
  end
end
lock.save()
return lock.append_holders({ reached }, value, 0)
