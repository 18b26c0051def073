-- SPDX-License-Identifier: Apache-2.0
-- Ends a request in any state: removes it from the queue, or releases the lock that it was granted. A copy of the
-- request that arrives within a minute is not granted.
--
-- KEYS: lock, record. ARGV: id, minimum_token.
--
-- Returns 2 if the lock was released, 1 if the request left the queue, 0 if the request is unknown.
local id = ARGV[1]
local lock = open_lock(KEYS, (ARGV[2] or 0) + 0)
lock.load(call('GET', lock.record_key))
lock.begin_writes()
local value = lock.settle()
-- No key can be created in a migrating slot. The record contains the end of the request too.
local try = lock.is_migrating and redis.pcall or call
try('SET', lock.tombstone .. id, '1', 'PX', 60000)
lock.tombstones_until = lock.ms + 60000
local answer = 0
if lock.family ~= '' and call('HGET', lock.holders_key, id) then
  lock.remove_holder(id)
  answer = 2
elseif value == id then
  lock.delete_key()
  lock.clear()
  answer = 2
elseif lock.has_queue == 1 and call('ZSCORE', lock.queue_key, id) then
  lock.dequeue(id)
  lock.check_queue()
  answer = 1
end
lock.remember_end(id, true)
if answer > 0 then lock.settle(true) end
lock.save()
return answer
