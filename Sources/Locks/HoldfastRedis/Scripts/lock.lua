-- SPDX-License-Identifier: Apache-2.0
-- The state of a lock, and the rules for its holders and its queue. All scripts start with record.lua and this.
--
-- Lock x is held exactly while the string key x exists. Its value is the id of the exclusive holder, as in plain
-- Redlock, or hf:shared if the lock is held in another mode. The other keys are in the same hash slot:
--   hf:{x}:h     string: the record (last token, exclusive holder, lock delay, requests that ended lately)
--   hf:{x}:s     hash: holders in shared, update or permit mode, by id
--   hf:{x}:e     sorted set: the end of the lease of each of these holders
--   hf:{x}:q     sorted set: waiting requests by rank (arrival, moved forward by priority)
--   hf:{x}:w     hash: details of each waiting request
--   hf:{x}:t:ID  for one minute: request ID was withdrawn, or its holder was removed
--   hf:{x}:j     string: the record of the schedule x; see job.lua
-- These keys do not belong to one lock:
--   hf:o:{OWNER}      set: the locks that an owner waits for; see waits.lua
--   hf:o:{TAG}:token  string: the high-water mark, which is the highest token of the server (TAG is empty) or the slot
--   hf:o:{}:emptied   string: when a server of a majority has lost its data; see emptied.lua
--
-- A script receives the names of the lock and its record, and derives the others. On a cluster it also receives a third
-- name, hf:{x}:nTAG, so that a node replies with TRYAGAIN before the script starts while the slot migrates; see
-- KeyEncoding.
--
-- Ranks are in microseconds of the server's clock.

local call = redis.call
-- What a command reads at most once: the reply to TIME, and the high-water mark as it is stored, which is 16 digits,
-- '' without one, or a table if it cannot be read.
local clock, mark
local opened_server

-- Returns the functions that all locks of a command share. Each call of a script creates its functions and the
-- variables that they capture anew, so these exist only on demand. A plain hold usually needs none.
local function open_server()
  if opened_server then return opened_server end
  local us, mark_key, parsed_mark, high_water

  -- Returns the highest token that the server or slot has issued. Returns false if that cannot be read: while the slot
  -- migrates, without the permission, or behind a proxy that permits only the slot of the lock.
  local function read_high_water()
    if not mark_key then
      local record_key, third = KEYS[2], KEYS[3]
      local tag = third and string.match(third, '}:n(%d+)$')
      mark_key = tag and 'hf:o:{' .. tag .. '}:token' or SERVER_MARK_KEY
      if not mark and (record_key ~= 'hf:{' .. KEYS[1] .. '}:h' or third == record_key) then mark = {} end
      mark = mark or redis.pcall('GET', mark_key) or ''
    end
    if mark ~= parsed_mark then
      parsed_mark, high_water = mark, type(mark) ~= 'table' and (string.match(mark, '^%d+$') or 0) + 0
      if high_water and high_water > LARGEST_TOKEN then high_water = 0 end
    end
    return high_water
  end

  -- Returns the time in microseconds.
  local function read_clock()
    if not us then
      clock = clock or call('TIME')
      us = clock[1] * 1000000 + clock[2]
    end
    return us
  end

  -- Returns the token that follows the last one of a lock, which is 0 without a record. The high-water mark counts in
  -- that case, and after the clock was set back, because earlier versions then write tokens below it. Otherwise it
  -- would only make the servers of a majority disagree more often.
  local function next_token(last, minimum_token)
    local now = us or read_clock()
    if read_high_water() and high_water > last and (last == 0 or high_water > now + 1000000) then last = high_water end
    local token = last < now and now or last + 1
    return token < minimum_token and minimum_token or token
  end

  -- Raises the high-water mark to the token of a record, and returns the time to live of the record: a minute beyond
  -- the remaining lease, for a lock delay and for late copies of requests. If the mark does not cover the token, the
  -- record has to keep it, and lives for two days. A token that no clock gives stays with its lock in this way.
  --   digits  the token in 16 digits, if the caller has them
  local function record_ttl(token, remaining, digits)
    if read_high_water() and token > high_water and token <= LARGEST_TOKEN then
      -- Large numbers are sent as text, because some versions of the server write them with an exponent.
      digits = digits or string.format('%016d', token)
      if not redis.pcall('SET', mark_key, digits).err then mark, parsed_mark, high_water = digits, digits, token end
    end
    if token <= (high_water or 0) then return remaining == 0 and '60000' or string.format('%d', remaining + 60000) end
    read_clock()
    return string.format('%.0f', 172800000 + math.max(0, math.ceil(token / 1000) - clock[1] * 1000))
  end

  -- Keeps the queue of a lock for five minutes after a request has asked. Waiting requests ask much more often.
  local function keep_queue(queue_key, waiters_key)
    call('PEXPIRE', queue_key, '300000')
    call('PEXPIRE', waiters_key, '300000')
  end

  opened_server = { read_clock = read_clock, next_token = next_token, record_ttl = record_ttl, keep_queue = keep_queue }
  return opened_server
end

-- Opens the first lock of a command.
--   keys           the command's keys
--   minimum_token  minimum of new tokens, if another server may have issued tokens that this one does not know
local function open_lock(keys, minimum_token)
  -- One table contains all state and all functions, so that each function captures few variables. Creating the
  -- functions is a large part of the cost of a call.
  local lock = {
    SHARED = 'hf:shared',
    us = open_server().read_clock(),
    minimum_token = minimum_token,
    -- Two keys for each lock; on a cluster three, or one on the node that imports the slot.
    step = keys[2] ~= 'hf:{' .. keys[1] .. '}:h' and 1 or
      keys[3] and string.find(keys[3], '{', 1, true) and 3 or 2,
  }
  lock.ms = math.floor(lock.us / 1000)
  -- Whether the slot is leaving this node, so that no key can be created.
  lock.is_migrating = lock.step == 3 and keys[3] == keys[2]
  lock.is_importing = lock.step == 1
  add_formats(lock)

  -- Keys
  -- ---------------------------------------------------------------------------------------------------------------

  function lock.set_keys(key, record_key)
    record_key = record_key or 'hf:{' .. key .. '}:h'
    local base = string.sub(record_key, 1, -2)
    lock.key, lock.record_key, lock.queue_key, lock.waiters_key = key, record_key, base .. 'q', base .. 'w'
    lock.holders_key, lock.ends_key, lock.tombstone = base .. 's', base .. 'e', base .. 't:'
    lock.deletes_key = false
  end

  -- Selects the lock with this number in the command.
  function lock.select(number)
    local first = lock.step * (number - 1)
    lock.set_keys(keys[first + 1], lock.step > 1 and keys[first + 2])
  end

  -- Deletes the key of the lock. While the slot migrates, this happens only at the end, because the key could not be
  -- created again.
  function lock.delete_key()
    lock.deletes_key = lock.is_migrating
    if not lock.is_migrating then call('DEL', lock.key) end
  end

  function lock.delete_holders() redis.pcall('DEL', lock.holders_key, lock.ends_key) end

  -- Record
  -- -------------------------------------------------------------------------------------------------------------

  -- Makes a write that a server without free memory permits. It then permits the other writes of the script too. The
  -- script must save the record afterwards.
  function lock.begin_writes() call('PEXPIRE', lock.record_key, '172800000') end

  -- Removes the holders from the state.
  function lock.clear()
    -- The exclusive holder. It has 'accepted' the lock unless it has yet to claim a hand-over, and 'revoked' is 1 if it
    -- was asked to release the lock.
    lock.id, lock.since, lock.expires, lock.delay, lock.accepted = '', 0, 0, 0, 0
    lock.revoked, lock.priority, lock.channel, lock.owner = 0, 0, '', ''
    -- The state of several holders: 's' for shared and update mode or 'p' for permits; the holder in update mode; since
    -- when it waits to become exclusive, and the locks that it holds meanwhile.
    lock.family, lock.updater, lock.upgrade_since, lock.upgrade_holding = '', '', 0, ''
    lock.has_new_ends = false
  end

  function lock.load(record)
    lock.clear()
    lock.token, lock.lease, lock.delayed_until, lock.tombstones_until, lock.ended = 0, 0, 0, 0, ''
    -- Whether requests wait, and the earliest end of their wait limits.
    lock.has_queue, lock.next_limit = 0, 0
    if not lock.read_record(record) and call('EXISTS', lock.queue_key) == 1 then lock.has_queue = 1 end
    if lock.is_importing and
      (lock.family ~= '' and (call('EXISTS', lock.holders_key) == 0 or call('EXISTS', lock.ends_key) == 0) or
      lock.has_queue == 1 and (call('EXISTS', lock.queue_key) == 0 or call('EXISTS', lock.waiters_key) == 0)) then
      error({ err = 'TRYAGAIN some keys of the lock are still on the other node' })
    end
  end

  function lock.save()
    local remaining = 0
    if lock.has_new_ends then
      -- The lease of the key ends with the last lease of a holder.
      remaining = math.max(1, (call('ZRANGE', lock.ends_key, -1, -1, 'WITHSCORES')[2] or 0) - lock.ms)
      call('SET', lock.key, lock.SHARED, 'PX', remaining)
    elseif lock.deletes_key then
      call('DEL', lock.key)
    elseif lock.id ~= '' or lock.family ~= '' then
      remaining = call('PTTL', lock.key)
    end
    if lock.tombstones_until <= lock.ms then lock.tombstones_until = 0 end
    if lock.tombstones_until > 0 then remaining = math.max(remaining, 60000) end
    local ttl = open_server().record_ttl(lock.token, math.max(remaining, 0))
    if lock.has_new_ends then
      call('PEXPIRE', lock.holders_key, ttl)
      call('PEXPIRE', lock.ends_key, ttl)
    end
    lock.has_new_ends, lock.deletes_key = false, false
    call('SET', lock.record_key, lock.write_record(), 'PX', ttl)
    lock.is_unsaved = false
  end

  -- Saves the lock, or leaves that to the next call of a batch; value is the result of settle. Readers and permits that
  -- come and go while nobody waits are saved together, because the key of the lock exists before and after each of them.
  function lock.save_with_next(value)
    if lock.is_followed and value == lock.SHARED and lock.family ~= '' and lock.has_queue == 0 and
      lock.upgrade_since == 0 then
      lock.is_unsaved = true
    else
      lock.save()
    end
  end

  -- Computes the next token.
  function lock.raise_token() lock.token = open_server().next_token(lock.token, lock.minimum_token) end

  -- Keeps the lock free for a time after the lease of a holder expired.
  function lock.delay_after(ends, delay)
    lock.delayed_until = math.max(lock.delayed_until, math.min(ends, lock.ms) + delay)
  end

  -- Ended requests
  -- -----------------------------------------------------------------------------------------------------

  function lock.was_released(id) return string.find(lock.ended, string.sub(id, SECOND_HALF) .. '.', 1, true) ~= nil end

  function lock.has_ended(id) return string.find(lock.ended, string.sub(id, SECOND_HALF), 1, true) ~= nil end

  -- Records a request that ended, and whether the holder itself released the lock ('.') or not ('!').
  function lock.remember_end(id, is_taken)
    if lock.has_ended(id) then return end
    lock.ended = string.sub(string.sub(id, SECOND_HALF) .. (is_taken and '!' or '.') .. lock.ended, 1, ENDED_LENGTH)
  end

  -- Messages
  -- -----------------------------------------------------------------------------------------------------------

  -- Sends a message, and returns the number of clients that received it, or -1 if it is unknown. Errors do not stop the
  -- script, because Redis does not roll back its writes.
  function lock.publish(channel, message)
    -- A channel of a cluster ends with '~' and a hash tag for the node that the client is subscribed to. If no client
    -- receives the message there, it is sent through all nodes.
    local everywhere = string.match(channel, '^([^{]*~)')
    if everywhere then
      local here = everywhere ~= channel and redis.pcall('SPUBLISH', channel, message)
      if type(here) == 'number' and here > 0 then return here end
      redis.pcall('PUBLISH', everywhere, message)
      return type(here) == 'number' and 0 or -1
    end
    local answer = redis.pcall('PUBLISH', channel, message)
    return type(answer) == 'number' and answer or -1
  end

  -- Holders
  -- ------------------------------------------------------------------------------------------------------------

  -- Returns one of several holders, or nil.
  function lock.get_holder(id) return lock.read_holder(call('HGET', lock.holders_key, id)) end

  -- Writes one of several holders.
  function lock.set_holder(id, holder)
    call('HSET', lock.holders_key, id, lock.write_holder(holder))
    lock.family = string.sub(holder.mode, 1, 1) == 'p' and 'p' or 's'
    if holder.mode == 'u' then
      lock.updater = id
    elseif id == lock.updater then
      lock.updater, lock.upgrade_since, lock.upgrade_holding = '', 0, ''
    end
    lock.has_new_ends = true
  end

  -- Grants the lock to a request or a waiter for a time; the caller has checked that the mode fits.
  --   accepted  0 if the new holder has to claim the lock, otherwise 1
  function lock.grant(id, request, lasts, accepted)
    lock.raise_token()
    if request.mode == 'x' then
      lock.id, lock.since, lock.expires = id, lock.us, lock.ms + lasts
      lock.lease, lock.delay, lock.accepted, lock.revoked = request.lease + 0, request.delay + 0, accepted, 0
      lock.priority, lock.channel, lock.owner = request.priority, request.channel, request.owner
      call('SET', lock.key, id, 'PX', lasts)
      lock.deletes_key = false
    else
      if lock.family == '' then lock.delete_holders() end
      lock.set_holder(id, {
        mode = request.mode, token = lock.token, since = lock.us, delay = request.delay, accepted = accepted,
        revoked = 0, priority = request.priority, channel = request.channel, owner = request.owner,
      })
      call('ZADD', lock.ends_key, lock.ms + lasts, id)
    end
  end

  -- Records an exclusive holder that is in the key of the lock, but not in its record.
  function lock.adopt(id, lasts, lease)
    lock.grant(id, { mode = 'x', lease = lease, delay = 0, priority = 0, channel = '', owner = '' }, lasts, 1)
  end

  -- Renews one of several holders, and claims a lock that was handed over. Returns its token, and whether it was asked
  -- to release the lock.
  function lock.renew_holder(id, entry, lasts, minimum_accepted)
    local holder = lock.read_holder(entry)
    if not holder then return 0, 0 end
    if holder.accepted == '0' then
      -- The client that handed over the lock may have seen fewer tokens than the one that claims it.
      if minimum_accepted and minimum_accepted > holder.token + 0 then
        lock.raise_token()
        holder.token = lock.token
      end
      holder.accepted = 1
      lock.set_holder(id, holder)
    end
    call('ZADD', lock.ends_key, lock.ms + lasts, id)
    lock.has_new_ends = true
    return holder.token + 0, holder.revoked + 0
  end

  -- Returns the ids and lease ends of those of several holders that have lost the lock, and starts their lock delays.
  -- If another client deleted or replaced the key, these are all.
  function lock.find_vanished(value)
    local latest = value == lock.SHARED and lock.ms or '+inf'
    local over = call('ZRANGE', lock.ends_key, '-inf', latest, 'BYSCORE', 'WITHSCORES')
    for i = 1, #over, 2 do
      local holder = lock.get_holder(over[i])
      if holder and holder.accepted == '1' and holder.delay ~= '0' then
        lock.delay_after(over[i + 1] + 0, holder.delay)
      end
    end
    return over
  end

  -- Removes one of several holders.
  function lock.remove_holder(id)
    call('ZREM', lock.ends_key, id)
    call('HDEL', lock.holders_key, id)
    if id == lock.updater then lock.updater, lock.upgrade_since, lock.upgrade_holding = '', 0, '' end
    lock.has_new_ends = true
    -- In a migrating slot, an error means that the key no longer exists.
    if redis.pcall('EXISTS', lock.ends_key) ~= 1 then
      redis.pcall('DEL', lock.holders_key)
      lock.delete_key()
      lock.clear()
    end
  end

  -- Makes the only remaining holder exclusive.
  function lock.make_exclusive(id)
    local holder = lock.get_holder(id) or
      { since = lock.us, delay = 0, accepted = 1, revoked = 0, priority = 0, channel = '', owner = '' }
    local ends = call('ZRANGE', lock.ends_key, 0, 0, 'WITHSCORES')[2]
    lock.delete_holders()
    lock.clear()
    lock.raise_token()
    lock.id, lock.since, lock.expires, lock.deletes_key = id, holder.since + 0, ends + 0, false
    lock.lease, lock.delay, lock.accepted = 0, holder.delay + 0, holder.accepted + 0
    lock.revoked, lock.priority = holder.revoked + 0, holder.priority + 0
    lock.channel, lock.owner = holder.channel, holder.owner
    call('SET', lock.key, id, 'PX', math.max(1, ends - lock.ms))
  end

  -- Returns whether a mode is compatible with the current holders.
  function lock.fits(mode)
    if lock.id ~= '' or lock.is_foreign or lock.delayed_until > 0 or lock.upgrade_since > 0 then return false end
    if lock.family == '' then return true end
    if string.sub(mode, 1, 1) == 'p' then
      return lock.family == 'p' and call('ZCARD', lock.ends_key) < tonumber(string.sub(mode, 2))
    end
    return lock.family == 's' and (mode == 's' or (mode == 'u' and lock.updater == ''))
  end

  -- Queue
  -- --------------------------------------------------------------------------------------------------------------

  -- Returns a request in the queue, or nil.
  function lock.get_waiter(id) return lock.read_waiter(call('HGET', lock.waiters_key, id)) end

  function lock.dequeue(id)
    call('ZREM', lock.queue_key, id)
    call('HDEL', lock.waiters_key, id)
  end

  -- Parses the arguments of a request, which acquire.lua describes.
  function lock.read_request(id, lease, description, options)
    local delay, channel, owner = string.match(description, '^|%d+|(%d+)|([^|]*)|(.*)$')
    local waits, wait_limit, claim_timeout, head_start, fairness, mode, holding, waited =
      string.match(string.lower(options), '^(%a)(%d+)|(%d+)|(%-?%d+)|(%a)([^:]*):(%x*)@?(%d*)$')
    local arrived = lock.us - (tonumber(waited) or 0)
    return {
      id = id, lease = lease, delay = delay, channel = channel, owner = owner, waits = waits == 'q',
      wait_limit = wait_limit, claim_timeout = claim_timeout, arrived = arrived, rank = arrived - head_start,
      priority = head_start / HEAD_START, fairness = fairness, mode = mode, holding = holding,
    }
  end

  -- Returns when a request leaves the queue whose wait limit starts now; 0 for never.
  function lock.end_of_wait(wait_limit)
    if wait_limit == '0' then return 0 end
    local limit = lock.ms + wait_limit
    if lock.next_limit == 0 or limit < lock.next_limit then lock.next_limit = limit end
    return limit
  end

  -- Starts a new wait limit for a request in the queue. If another process has sent the request, as after a restart of
  -- an HTTP server, messages go to the channel of that process from now on.
  function lock.restart_wait(id, wait_limit, channel, holding)
    local waiter = lock.get_waiter(id)
    if not waiter then return end
    if channel and channel ~= '' and channel ~= waiter.channel then
      waiter.channel = channel
    elseif waiter.limit == '0' and wait_limit == '0' and holding == waiter.holding then
      return
    end
    waiter.holding = holding or waiter.holding
    call('HSET', lock.waiters_key, id, lock.write_waiter(waiter, waiter.since, lock.end_of_wait(wait_limit)))
  end

  function lock.enqueue(request)
    local limit = lock.end_of_wait(request.wait_limit)
    lock.has_queue = 1
    call('ZADD', lock.queue_key, string.format('%.0f', request.rank), request.id)
    call('HSET', lock.waiters_key, request.id, lock.write_waiter(request, request.arrived, limit))
  end

  -- Updates the state after a request left the queue without a grant, because the queue may be empty. In a migrating
  -- slot, an error means that it is.
  function lock.check_queue()
    if redis.pcall('EXISTS', lock.queue_key) ~= 1 then lock.has_queue, lock.next_limit = 0, 0 end
  end

  -- Removes the requests whose wait limits have expired.
  function lock.expire_waiters()
    lock.next_limit = 0
    local all = call('HGETALL', lock.waiters_key)
    for i = 1, #all, 2 do
      local waiter = lock.read_waiter(all[i + 1])
      local limit = waiter and waiter.limit + 0 or 1
      if limit > 0 and limit <= lock.ms then
        lock.dequeue(all[i])
      elseif limit > 0 and (lock.next_limit == 0 or limit < lock.next_limit) then
        lock.next_limit = limit
      end
    end
    if redis.pcall('EXISTS', lock.queue_key) ~= 1 then lock.has_queue = 0 end
  end

  -- Completes an upgrade, or grants the lock to all requests at the front of the queue that fit. Barging requests, and
  -- those on a server of a majority, are only notified to ask again. They leave the queue unless they do so within
  -- their claim timeout.
  function lock.grant_next(has_changed)
    if lock.upgrade_since > 0 then
      if call('ZCARD', lock.ends_key) == 1 and lock.delayed_until == 0 then
        local id = lock.updater
        lock.make_exclusive(id)
        if lock.channel ~= '' then lock.publish(lock.channel, 'g ' .. id) end
      end
      return
    end
    if lock.id ~= '' or lock.is_foreign or lock.delayed_until > 0 then return end
    -- The longest claim timeout of the notified requests. The next request in the queue asks after this time.
    local longest_claim, told = -1, 0
    while lock.has_queue == 1 do
      local id = redis.pcall('ZRANGE', lock.queue_key, 0, 0)[1]
      if not id then
        lock.has_queue, lock.next_limit = 0, 0
        break
      end
      local waiter = lock.get_waiter(id)
      if not waiter or (waiter.limit ~= '0' and waiter.limit + 0 <= lock.ms) then
        lock.dequeue(id)
      elseif not lock.fits(waiter.mode) then
        -- Readers can hold for long, and a dead request must not keep further readers out meanwhile.
        local is_in_the_way = lock.family == 's' and lock.caller and lock.caller ~= id and waiter.channel ~= ''
        if not is_in_the_way or lock.publish(waiter.channel, 'p') ~= 0 then break end
        lock.dequeue(id)
        has_changed = true
      elseif lock.is_migrating and lock.family == '' and waiter.mode ~= 'x' then
        -- The first of several holders needs keys that cannot be created here. The lock moves without its queue, and
        -- the waiting requests ask again. The first hundred are notified, and the others ask at their next regular
        -- check.
        for _, one in ipairs(call('ZRANGE', lock.queue_key, 0, 99)) do
          local other = lock.get_waiter(one)
          if other and other.channel ~= '' then lock.publish(other.channel, 'c ' .. one .. ' 0') end
        end
        redis.pcall('DEL', lock.queue_key, lock.waiters_key)
        lock.has_queue, lock.next_limit = 0, 0
      elseif waiter.fairness == 'b' or waiter.fairness == 'm' then
        local has_more_time = waiter.limit == '0' or waiter.limit - lock.ms > waiter.claim_timeout + 0
        -- The notification is due without a change too if the lock was released by another library or version.
        if not has_changed and (not has_more_time or id == lock.caller) then break end
        if id == lock.caller or waiter.channel == '' or lock.publish(waiter.channel, 'c ' .. id .. ' 0') ~= 0 then
          if has_more_time and id ~= lock.caller then lock.restart_wait(id, waiter.claim_timeout) end
          longest_claim, told = math.max(longest_claim, waiter.claim_timeout + 0), 1
          break
        end
        lock.dequeue(id)
      else
        lock.dequeue(id)
        if waiter.fairness == 'd' and waiter.channel == lock.local_channel then
          -- The request waits in the store that releases the lock. The reply notifies it, and it need not claim the
          -- lock.
          lock.grant(id, waiter, waiter.lease, 1)
          lock.add_to_reply(id, lock.token)
          longest_claim = math.max(longest_claim, waiter.claim_timeout + 0)
        elseif id == lock.caller or waiter.channel == '' or lock.publish(waiter.channel, 'g ' .. id) ~= 0 then
          lock.grant(id, waiter, waiter.claim_timeout, 0)
          longest_claim = math.max(longest_claim, waiter.claim_timeout + 0)
        end
      end
    end
    if longest_claim >= 0 and lock.has_queue == 1 then
      local following = call('ZRANGE', lock.queue_key, told, told)[1]
      local waiter = following and lock.get_waiter(following)
      if waiter and waiter.channel == lock.local_channel then
        lock.add_to_reply(following, -longest_claim)
      elseif waiter and waiter.channel ~= '' then
        lock.publish(waiter.channel, string.format('c %s %.0f', following, longest_claim))
      end
    end
  end

  -- Removes expired leases and delays, grants the lock if it became free, and returns the current value of the lock's
  -- key.
  function lock.settle(has_changed)
    -- An earlier call of the batch has done it.
    if lock.is_unsaved then return lock.SHARED end
    local value = not lock.deletes_key and call('GET', lock.key)
    if lock.family ~= '' then
      local over = lock.find_vanished(value)
      if value ~= lock.SHARED or call('ZCARD', lock.ends_key) == #over / 2 then
        call('DEL', lock.holders_key, lock.ends_key)
        if value == lock.SHARED then
          lock.delete_key()
          value = false
        end
        lock.clear()
        has_changed = true
      elseif #over > 0 then
        for i = 1, #over, 2 do lock.remove_holder(over[i]) end
        has_changed = true
      end
    elseif value ~= lock.id and lock.id ~= '' then
      if lock.accepted == 1 and lock.delay > 0 then lock.delay_after(lock.expires, lock.delay) end
      lock.clear()
      has_changed = true
    end
    -- The delay exceeds the maximum, so it was set by a clock that was ahead.
    if lock.delayed_until > lock.ms + 60000 then lock.delayed_until = lock.ms + 60000 end
    if lock.delayed_until > 0 and lock.delayed_until <= lock.ms then
      lock.delayed_until = 0
      has_changed = true
    end
    if lock.next_limit > 0 and lock.next_limit <= lock.ms then
      lock.expire_waiters()
      has_changed = true
    end
    -- An empty value is not the id of a holder, but the key exists.
    if value == '' then value = 'foreign' end
    lock.is_foreign = value and lock.family == '' and value ~= lock.id
    if lock.has_queue == 1 or lock.upgrade_since > 0 then lock.grant_next(has_changed) end
    if lock.is_foreign then return value end
    return (lock.id ~= '' and lock.id) or (lock.family ~= '' and lock.SHARED)
  end

  -- Releases a loaded lock; value is that of its key. Returns 1 if the lock was released, 2 if it had been released before,
  -- 0 if it was not held. If hand-over.lua has started a longer reply, the number becomes its first element.
  function lock.release(id, value)
    if value == id then
      lock.delete_key()
      lock.remember_end(id)
      lock.clear()
      if lock.delayed_until > 0 or lock.has_queue == 1 then lock.settle(true) end
      lock.save()
      return lock.reply or 1
    end
    local answer = lock.was_released(id) and 2 or 0
    value = lock.settle()
    if lock.family ~= '' and call('HGET', lock.holders_key, id) then
      lock.remove_holder(id)
      lock.remember_end(id)
      lock.grant_next(true)
      answer = 1
    elseif value == id and lock.id == id then
      -- The request waited to become exclusive, and this has just happened.
      lock.delete_key()
      lock.remember_end(id)
      lock.clear()
      lock.settle(true)
      answer = 1
    end
    lock.save_with_next(value)
    if not lock.reply then return answer end
    lock.reply[1] = answer
    return lock.reply
  end

  -- Data of other programs
  -- ---------------------------------------------------------------------------------------------

  -- Returns an error if the key cannot be a lock. Structured text, binary data and long values are not locks. Operators
  -- would delete the key, so for them a short or unusual value that never expires is not a lock either: locks of other
  -- libraries have a random token, or a word and an expiry time. Several words and URLs are data in any case.
  function lock.refuse_data(value, is_operator)
    if not lock.is_foreign or value == lock.SHARED then return end
    local is_data = #value > 256 or string.find(value, '[%c{}%[%]<>"\128-\255]')
      or is_operator and (string.find(value, ' ') or string.find(value, '://', 1, true))
    local is_odd = is_data or is_operator and (#value < 16 or string.find(value, '[^%w+/=_.:@%-]'))
    if is_data and is_operator or is_odd and call('PTTL', lock.key) < 0 then
      lock.save()
      return redis.error_reply('NOTALOCK it is no lock')
    end
  end

  -- Replies
  -- ------------------------------------------------------------------------------------------------------------

  -- Appends holders to a reply, with seven fields each: those whose leases end first, in the order of their grants.
  --   value   the result of settle
  --   most    the maximum number; 0 for all
  --   except  the id of a holder to omit
  function lock.append_holders(reply, value, most, except)
    local function add(holder, mode, remaining)
      local n = #reply
      reply[n + 1], reply[n + 2] = string.sub(holder.id, 1, REFERENCE_LENGTH), holder.owner
      reply[n + 3], reply[n + 4] = string.format('%.0f', holder.token), lock.us - holder.since
      reply[n + 5], reply[n + 6], reply[n + 7] = remaining, 1 - holder.accepted, mode
    end
    if value == lock.SHARED and lock.family ~= '' then
      local holders, all = {}, call('ZRANGE', lock.ends_key, 0, most - 1, 'WITHSCORES')
      for i = 1, #all, 2 do
        local id, remaining = all[i], all[i + 1] - lock.ms
        local holder = id ~= except and remaining > 0 and lock.get_holder(id)
        if holder then
          holder.id, holder.remaining, holder.token = id, remaining, holder.token + 0
          holders[#holders + 1] = holder
        end
      end
      table.sort(holders, function(a, b) return a.token < b.token end)
      for _, holder in ipairs(holders) do add(holder, holder.mode, holder.remaining) end
    elseif value and value == lock.id then
      if lock.id ~= except then add(lock, 'x', call('PTTL', lock.key)) end
    elseif value then
      local foreign = { id = '', owner = '', token = 0, since = lock.us, accepted = 1 }
      add(foreign, value == lock.SHARED and 's' or 'x', call('PTTL', lock.key))
    end
    return reply
  end

  lock.select(1)
  return lock
end
