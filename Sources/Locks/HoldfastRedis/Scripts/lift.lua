-- SPDX-License-Identifier: Apache-2.0
-- Raises the token of a holder, and with it all later ones, to the token of another server.
--
-- KEYS: lock, record. ARGV: id, token.
--
-- Returns 1 if the token was raised, 0 if the request does not hold the lock.
local id, wanted = ARGV[1], ARGV[2] + 0
local lock = open_lock(KEYS, 0)
lock.load(call('GET', lock.record_key))
local value = lock.settle()
local entry = lock.family ~= '' and call('HGET', lock.holders_key, id)
if entry then
  local holder = lock.read_holder(entry)
  holder.token = math.max(holder.token + 0, wanted)
  lock.set_holder(id, holder)
elseif value ~= id or lock.id ~= id then
  lock.save()
  return 0
end
lock.token = math.max(lock.token, wanted)
lock.save()
return 1
