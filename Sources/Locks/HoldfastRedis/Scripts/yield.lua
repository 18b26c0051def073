-- SPDX-License-Identifier: Apache-2.0
-- Releases the lock that a request holds on one of several servers if no majority granted it, and adds the request to
-- the queue. The request has not ended: a later attempt can be granted, which a late copy of this command must not
-- undo.
--
-- KEYS: lock, record. ARGV: the first four of acquire.lua, and the number of the attempt.
--
-- Returns 1 if the request held the lock; 0 if it did not, has ended, or was sent again within the last minute.
local id, attempt = ARGV[1], ARGV[5]
local lock = open_lock(KEYS, 0)
local last = call('GET', lock.tombstone .. id .. ':y')
if last and last + 0 > attempt + 0 then return 0 end
lock.load(call('GET', lock.record_key))
if lock.has_ended(id) or (lock.tombstones_until > lock.ms and call('EXISTS', lock.tombstone .. id) == 1) then
  return 0
end
lock.caller = id
local value = lock.settle()
local was_held = 0
if lock.family ~= '' and call('HGET', lock.holders_key, id) then
  lock.remove_holder(id)
  was_held = 1
elseif value == id then
  call('DEL', lock.key)
  lock.clear()
  was_held = 1
end
if not call('ZRANK', lock.queue_key, id) and
  (lock.has_queue == 0 or call('ZCARD', lock.queue_key) < MAXIMUM_WAITERS) then
  lock.enqueue(lock.read_request(id, ARGV[2], ARGV[3], ARGV[4]))
end
if lock.has_queue == 1 then open_server().keep_queue(lock.queue_key, lock.waiters_key) end
if was_held == 1 then lock.settle(true) end
lock.save()
return was_held
