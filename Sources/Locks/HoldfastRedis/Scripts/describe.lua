-- SPDX-License-Identifier: Apache-2.0
-- Functions that read locks whose keys may contain data of another program.

-- Returns the record as a string, or false, true if its key contains data of another program, so that the script can
-- continue with the locks that follow.
local function get_record(lock)
  local record = redis.pcall('GET', lock.record_key)
  if type(record) ~= 'table' then return record, false end
  -- Repeat the command, so that any other error ends the script.
  if not string.find(record.err, 'WRONGTYPE', 1, true) then call('GET', lock.record_key) end
  return false, true
end

-- Describes a lock without changing it: { lock delay, { holder… }, { waiter… }, time }, with seven fields for each.
local function describe(lock, most)
  local record, is_unreadable = get_record(lock)
  lock.load(is_unreadable and 'F' or record)
  local value = redis.pcall('GET', lock.key)
  -- Data of another program at the key of the lock is reported as a foreign holder.
  if type(value) == 'table' or value == '' then value = 'foreign' end
  if lock.family ~= '' and not value then lock.find_vanished(value) end
  local delay = math.max(lock.delayed_until - lock.ms, 0)
  if not value and lock.id ~= '' and lock.accepted == 1 and lock.delay > 0 then
    delay = math.max(delay, math.min(lock.expires, lock.ms) + lock.delay - lock.ms)
  end
  local waiters = {}
  local function add(id, waiter)
    local n = #waiters
    waiters[n + 1], waiters[n + 2] = string.sub(id, 1, REFERENCE_LENGTH), lock.us - waiter.since
    waiters[n + 3], waiters[n + 4], waiters[n + 5] = waiter.owner, waiter.mode, waiter.priority + 0
    waiters[n + 6], waiters[n + 7] = waiter.fairness, waiter.holding
  end
  if lock.upgrade_since > 0 and value == lock.SHARED then
    local id = lock.updater
    local holder, ends = lock.get_holder(id), call('ZSCORE', lock.ends_key, id)
    if holder and ends and ends + 0 > lock.ms then
      add(id, {
        since = lock.upgrade_since, owner = holder.owner, mode = 'x', priority = holder.priority, fairness = 'f',
        holding = string.sub(id, 1, REFERENCE_LENGTH) .. lock.upgrade_holding,
      })
    end
  end
  if lock.has_queue == 1 then
    for _, id in ipairs(call('ZRANGE', lock.queue_key, 0, most - 1)) do
      local waiter = lock.get_waiter(id)
      if waiter and (waiter.limit == '0' or waiter.limit + 0 > lock.ms) then add(id, waiter) end
    end
  end
  return { delay, lock.append_holders({}, value, 0), waiters, lock.us }
end
