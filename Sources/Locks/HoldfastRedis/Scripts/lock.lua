-- SPDX-License-Identifier: Apache-2.0
-- The state of a lock, and the rules for its holders and its queue. All other scripts start with this text.
--
-- Lock x is held exactly while the string key x exists. Its value is the id of the exclusive holder, as in plain
-- Redlock, or hf:shared if the lock is held in another mode. The other keys are in the same hash slot:
--   hf:{x}:h     string: the record (last token, exclusive holder, lock delay, requests that ended lately)
--   hf:{x}:s     hash: holders in shared, update or permit mode, by id
--   hf:{x}:e     sorted set: the end of the lease of each of these holders
--   hf:{x}:q     sorted set: waiting requests by rank (arrival, moved forward by priority)
--   hf:{x}:w     hash: details of each waiting request
--   hf:{x}:t:ID  for one minute: request ID was withdrawn, or its holder was removed
-- These keys do not belong to one lock:
--   hf:o:{OWNER}      set: the locks that an owner waits for; see waits.lua
--   hf:o:{TAG}:token  string: the high-water mark, which is the highest token of the server (TAG is empty) or the slot
--
-- A script receives the names of the lock and its record, and derives the others. On a cluster it also receives a third
-- name, hf:{x}:nTAG, so that a node replies with TRYAGAIN before the script starts while the slot migrates; see
-- KeyEncoding.
--
-- The first letter of a record is its form:
--   H     held exclusively without waiters: token (16 digits), id (32), '.', ended requests, '|', and the holder's
--         description. It is fast to read and write.
--   G     everything else: the fields of GENERAL below
--   R, F  free, as earlier versions write it: as H, with dashes for the id in F. Those versions keep the time to live of
--         such a record when they grant the lock, so a record that expires soon must not have these forms.
-- Ranks, tokens and 'since' are in microseconds of the server's clock, all other times in milliseconds.

local call = redis.call
-- The reply to TIME, which a command reads at most once.
local clock
-- The fields between the token and the ended requests in the record of a free lock.
local FREE = '||0|0|0|0|0|0|0|0|0|0|0|||0|||'

-- The high-water mark and its key, which a command reads at most once.
local mark, mark_key

-- Returns the highest token that the server or slot has issued. Returns false if that cannot be read: while the slot
-- migrates, without the permission, or behind a proxy that permits only the slot of the lock.
local function read_mark()
  if mark ~= nil then return mark end
  local record_key, third = KEYS[2], KEYS[3]
  mark = false
  if record_key == 'hf:{' .. KEYS[1] .. '}:h' and third ~= record_key then
    mark_key = 'hf:o:{' .. (third and string.match(third, '}:n(%d+)$') or '') .. '}:token'
    local value = redis.pcall('GET', mark_key)
    if type(value) ~= 'table' then mark = (string.match(value or '', '^%d+$') or 0) + 0 end
    if mark and mark > LARGEST_TOKEN then mark = 0 end
  end
  return mark
end

-- Returns the token that follows the last one of a lock, which is 0 without a record. The high-water mark counts in
-- that case, and after the clock was set back, because earlier versions then write tokens below it. Otherwise it would
-- only make the servers of a majority disagree more often.
local function next_token(last, us, minimum_token)
  if read_mark() and (last == 0 or mark > us + 1000000) then last = math.max(last, mark) end
  return math.max(last + 1, us, minimum_token)
end

-- Raises the high-water mark to the token of a record, and returns the time to live of the record: a minute beyond the
-- remaining lease, for a lock delay and for late copies of requests. If the mark does not cover the token, the record
-- has to keep it, and lives for two days. A token that no clock gives stays with its lock in this way.
local function record_lifetime(token, remaining)
  -- Large numbers are sent as text, because some versions of the server write them with an exponent.
  if read_mark() and token > mark and token <= LARGEST_TOKEN and
    not redis.pcall('SET', mark_key, string.format('%.0f', token)).err then
    mark = token
  end
  if token <= (mark or 0) then return string.format('%.0f', remaining + 60000) end
  clock = clock or call('TIME')
  return string.format('%.0f', 172800000 + math.max(0, math.ceil(token / 1000) - clock[1] * 1000))
end

-- Keeps the queue of a lock for five minutes after a request has asked. Waiting requests ask much more often.
local function keep_queue(queue_key, waiters_key)
  call('PEXPIRE', queue_key, '300000')
  call('PEXPIRE', waiters_key, '300000')
end

-- Opens the first lock of a command.
--   keys           the command's keys
--   minimum_token  minimum of new tokens, if another server may have issued tokens that this one does not know
local function open_lock(keys, minimum_token)
  clock = clock or call('TIME')
  -- One table contains all state and all functions, so that each function captures only two variables. Creating the
  -- functions is a large part of the cost of a call.
  local lock = {
    SHARED = 'hf:shared',
    PLAIN = '^([^|]*)|(%d+)|(%d+)|(%d+)|(%d+)|([^|]*)|(.*)$',
    GENERAL = '^G(%d+)|([^|]*)|(%d+)|(%d+)|(%d+)|(%d+)|(%d)|(%d)|(%-?%d+)|(%d+)|(%d+)|(%d)|(%d+)|(%a?)|' ..
      '([^|]*)|(%d+)|(%x*)|([^|]*)|([^|]*)|(.*)$',
    -- mode, token, since, lock delay, accepted, asked to release, priority, channel, owner
    HOLDER = '^([^|]*)|(%d+)|(%d+)|(%d+)|(%d)|(%d)|(%-?%d+)|([^|]*)|(.*)$',
    -- since, wait limit, lease, claim timeout, lock delay, priority, mode, fairness, held locks, channel, owner
    WAITER = '^(%d+)|(%d+)|(%d+)|(%d+)|(%d+)|(%-?%d+)|([^|]*)|(%a)|(%x*)|([^|]*)|(.*)$',
    us = clock[1] * 1000000 + clock[2],
    minimum_token = minimum_token,
    -- Two keys for each lock; on a cluster three, or one on the node that imports the slot.
    step = keys[2] ~= 'hf:{' .. keys[1] .. '}:h' and 1 or
      keys[3] and string.find(keys[3], '{', 1, true) and 3 or 2,
  }
  lock.ms = math.floor(lock.us / 1000)
  -- Whether the slot is leaving this node, so that no key can be created.
  lock.is_migrating = lock.step == 3 and keys[3] == keys[2]
  lock.is_importing = lock.step == 1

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
    lock.has_queue, lock.next_limit = 0, 0
    local form = record and string.sub(record, 1, 1)
    if form == 'F' or form == 'R' then
      lock.token = tonumber(string.sub(record, 2, 17)) or 0
      lock.ended = string.match(record, '^[^|]*', form == 'R' and 34 or 51)
    elseif form == 'H' then
      local ended, seconds, micros, lease, delay, channel, owner = string.match(record, lock.PLAIN, 51)
      if ended then
        lock.token, lock.id = tonumber(string.sub(record, 2, 17)) or 0, string.sub(record, 18, 49)
        lock.ended, lock.accepted = ended, 1
        lock.since, lock.lease, lock.delay = seconds * 1000000 + micros, lease + 0, delay + 0
        lock.channel, lock.owner = channel, owner
        lock.expires = math.floor(lock.since / 1000) + lock.lease
      end
    elseif form == 'G' then
      local a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, q, r, s, t = string.match(record, lock.GENERAL)
      if a then
        lock.token, lock.id, lock.since, lock.expires, lock.lease, lock.delay = a + 0, b, c + 0, d + 0, e + 0, f + 0
        lock.accepted, lock.revoked, lock.priority = g + 0, h + 0, i + 0
        lock.delayed_until, lock.tombstones_until, lock.has_queue, lock.next_limit = j + 0, k + 0, l + 0, m + 0
        lock.family, lock.updater, lock.upgrade_since, lock.upgrade_holding = n, o, p + 0, q
        lock.channel, lock.ended, lock.owner = r, s, t
      end
    elseif call('EXISTS', lock.queue_key) == 1 then
      lock.has_queue = 1
    end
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
    local lifetime = record_lifetime(lock.token, math.max(remaining, 0))
    if lock.has_new_ends then
      call('PEXPIRE', lock.holders_key, lifetime)
      call('PEXPIRE', lock.ends_key, lifetime)
    end
    lock.has_new_ends, lock.deletes_key = false, false
    local record = string.format('G%.0f|%s|%.0f|%.0f|%.0f|%.0f|%d|%d|%d|%.0f|%.0f|%d|%.0f|%s|%s|%.0f|%s|%s|%s|%s',
      lock.token, lock.id, lock.since, lock.expires, lock.id ~= '' and lock.lease or 0, lock.delay, lock.accepted,
      lock.revoked, lock.priority, lock.delayed_until, lock.tombstones_until, lock.has_queue, lock.next_limit,
      lock.family, lock.updater, lock.upgrade_since, lock.upgrade_holding, lock.channel, lock.ended, lock.owner)
    call('SET', lock.record_key, record, 'PX', lifetime)
  end

  -- Computes the next token.
  function lock.raise_token() lock.token = next_token(lock.token, lock.us, lock.minimum_token) end

  -- Keeps the lock free for a time after the lease of a holder expired.
  function lock.delay_after(ends, delay)
    lock.delayed_until = math.max(lock.delayed_until, math.min(ends, lock.ms) + delay)
  end

  -- Ended requests
  -- -----------------------------------------------------------------------------------------------------

  function lock.was_released(id) return string.find(lock.ended, string.sub(id, 17) .. '.', 1, true) ~= nil end

  function lock.has_ended(id) return string.find(lock.ended, string.sub(id, 17), 1, true) ~= nil end

  -- Records a request that ended, and whether the holder itself released the lock ('.') or not ('!').
  function lock.remember_end(id, is_taken)
    if lock.has_ended(id) then return end
    lock.ended = string.sub(string.sub(id, 17) .. (is_taken and '!' or '.') .. lock.ended, 1, 272)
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

  -- Writes one of several holders.
  function lock.write_holder(id, mode, token, since, delay, accepted, revoked, priority, channel, owner)
    call('HSET', lock.holders_key, id, string.format('%s|%.0f|%.0f|%s|%d|%d|%d|%s|%s',
      mode, token, since, delay, accepted, revoked, priority, channel, owner))
    lock.family = string.sub(mode, 1, 1) == 'p' and 'p' or 's'
    if mode == 'u' then
      lock.updater = id
    elseif id == lock.updater then
      lock.updater, lock.upgrade_since, lock.upgrade_holding = '', 0, ''
    end
    lock.has_new_ends = true
  end

  -- Grants the lock; the caller has checked that the mode fits.
  function lock.grant(id, mode, lasts, lease, delay, accepted, priority, channel, owner)
    lock.raise_token()
    if mode == 'x' then
      lock.id, lock.since, lock.expires = id, lock.us, lock.ms + lasts
      lock.lease, lock.delay = lease + 0, delay + 0
      lock.accepted, lock.revoked, lock.priority, lock.channel, lock.owner = accepted, 0, priority, channel, owner
      call('SET', lock.key, id, 'PX', lasts)
      lock.deletes_key = false
    else
      if lock.family == '' then lock.delete_holders() end
      lock.write_holder(id, mode, lock.token, lock.us, delay, accepted, 0, priority, channel, owner)
      call('ZADD', lock.ends_key, lock.ms + lasts, id)
    end
  end

  -- Renews one of several holders, and claims a lock that was handed over. Returns its token, and whether it was asked
  -- to release the lock.
  function lock.renew_holder(id, holder, lasts, minimum_accepted)
    local mode, token, since, delay, accepted, revoked, priority, channel, owner = string.match(holder, lock.HOLDER)
    if not mode then return 0, 0 end
    if accepted == '0' then
      -- The client that handed over the lock may have seen fewer tokens than the one that claims it.
      if minimum_accepted and minimum_accepted > token + 0 then
        lock.raise_token()
        token = lock.token
      end
      lock.write_holder(id, mode, token, since, delay, 1, revoked, priority, channel, owner)
    end
    call('ZADD', lock.ends_key, lock.ms + lasts, id)
    lock.has_new_ends = true
    return token + 0, revoked + 0
  end

  -- Returns the ids and lease ends of those of several holders that have lost the lock, and starts their lock delays.
  -- If another client deleted or replaced the key, these are all.
  function lock.find_vanished(value)
    local over = call('ZRANGE', lock.ends_key, '-inf', value == lock.SHARED and lock.ms or '+inf', 'BYSCORE', 'WITHSCORES')
    for i = 1, #over, 2 do
      local _, _, _, delay, accepted = string.match(call('HGET', lock.holders_key, over[i]) or '', lock.HOLDER)
      if accepted == '1' and delay ~= '0' then lock.delay_after(over[i + 1] + 0, delay) end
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
    local _, _, since, delay, accepted, revoked, priority, channel, owner =
      string.match(call('HGET', lock.holders_key, id) or '', lock.HOLDER)
    local ends = call('ZRANGE', lock.ends_key, 0, 0, 'WITHSCORES')[2]
    lock.delete_holders()
    lock.clear()
    lock.raise_token()
    lock.id, lock.since, lock.expires, lock.deletes_key = id, (since or lock.us) + 0, ends + 0, false
    lock.lease, lock.delay, lock.accepted = 0, (delay or 0) + 0, (accepted or 1) + 0
    lock.revoked, lock.priority = (revoked or 0) + 0, (priority or 0) + 0
    lock.channel, lock.owner = channel or '', owner or ''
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

  function lock.dequeue(id)
    call('ZREM', lock.queue_key, id)
    call('HDEL', lock.waiters_key, id)
  end

  -- Parses the arguments of a request, which acquire.lua describes.
  function lock.read_request(id, lease, description, options)
    local delay, channel, owner = string.match(description, '^|%d+|(%d+)|([^|]*)|(.*)$')
    local waits, limit, claim_timeout, head_start, fairness, mode, holding =
      string.match(string.lower(options), '^(%a)(%d+)|(%d+)|(%-?%d+)|(%a)([^:]*):(%x*)$')
    return {
      id = id, lease = lease, delay = delay, channel = channel, owner = owner, waits = waits == 'q', limit = limit,
      claim_timeout = claim_timeout, head_start = head_start, priority = head_start / HEAD_START, fairness = fairness,
      mode = mode, holding = holding,
    }
  end

  -- Returns when a request leaves the queue whose wait limit starts now; 0 for never.
  function lock.end_of_wait(wait_limit)
    if wait_limit == '0' then return 0 end
    local limit = lock.ms + wait_limit
    if lock.next_limit == 0 or limit < lock.next_limit then lock.next_limit = limit end
    return limit
  end

  -- Starts a new wait limit for a request in the queue.
  function lock.restart_wait(id, wait_limit)
    local since, limit, rest = string.match(call('HGET', lock.waiters_key, id) or '', '^(%d+)|(%d+)(|.*)$')
    if not since or (limit == '0' and wait_limit == '0') then return end
    call('HSET', lock.waiters_key, id, since .. string.format('|%.0f', lock.end_of_wait(wait_limit)) .. rest)
  end

  function lock.enqueue(request)
    local limit = lock.end_of_wait(request.limit)
    lock.has_queue = 1
    call('ZADD', lock.queue_key, string.format('%.0f', lock.us - request.head_start), request.id)
    call('HSET', lock.waiters_key, request.id, string.format('%.0f|%.0f|%s|%s|%s|%d|%s|%s|%s|%s|%s', lock.us, limit,
      request.lease, request.claim_timeout, request.delay, request.priority, request.mode, request.fairness,
      request.holding, request.channel, request.owner))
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
      local _, limit = string.match(all[i + 1], lock.WAITER)
      limit = (limit or 1) + 0
      if limit > 0 and limit <= lock.ms then
        lock.dequeue(all[i])
      elseif limit > 0 and (lock.next_limit == 0 or limit < lock.next_limit) then
        lock.next_limit = limit
      end
    end
    if redis.pcall('EXISTS', lock.queue_key) ~= 1 then lock.has_queue = 0 end
  end

  -- Completes an upgrade, or grants the lock to all requests at the front of the queue that fit. Barging requests are
  -- only notified to ask again, and leave the queue unless they do so within their claim timeout.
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
      local since, limit, lease, claim_timeout, delay, priority, mode, fairness, _, channel, owner =
        string.match(call('HGET', lock.waiters_key, id) or '', lock.WAITER)
      if not since or (limit ~= '0' and limit + 0 <= lock.ms) then
        lock.dequeue(id)
      elseif not lock.fits(mode) then
        break
      elseif lock.is_migrating and lock.family == '' and mode ~= 'x' then
        -- The first of several holders needs keys that cannot be created here. The lock moves without its queue, and
        -- the waiting requests ask again. The first hundred are notified, and the others ask at their next regular
        -- check.
        for _, one in ipairs(call('ZRANGE', lock.queue_key, 0, 99)) do
          local _, _, _, _, _, _, _, _, _, its = string.match(call('HGET', lock.waiters_key, one) or '', lock.WAITER)
          if its and its ~= '' then lock.publish(its, 'c ' .. one .. ' 0') end
        end
        redis.pcall('DEL', lock.queue_key, lock.waiters_key)
        lock.has_queue, lock.next_limit = 0, 0
      elseif fairness == 'b' then
        local has_more_time = limit == '0' or limit - lock.ms > claim_timeout + 0
        -- The notification is due without a change too if the lock was released by another library or version.
        if not has_changed and (not has_more_time or id == lock.caller) then break end
        if id == lock.caller or channel == '' or lock.publish(channel, 'c ' .. id .. ' 0') ~= 0 then
          if has_more_time and id ~= lock.caller then lock.restart_wait(id, claim_timeout) end
          longest_claim, told = math.max(longest_claim, claim_timeout + 0), 1
          break
        end
        lock.dequeue(id)
      else
        lock.dequeue(id)
        if fairness == 'd' and channel == lock.local_channel then
          -- The request waits in the store that releases the lock. The reply notifies it, and it need not claim the
          -- lock.
          lock.grant(id, mode, lease, lease, delay, 1, priority, channel, owner)
          lock.add_to_reply(id, lock.token)
          longest_claim = math.max(longest_claim, claim_timeout + 0)
        elseif id == lock.caller or channel == '' or lock.publish(channel, 'g ' .. id) ~= 0 then
          lock.grant(id, mode, claim_timeout, lease, delay, 0, priority, channel, owner)
          longest_claim = math.max(longest_claim, claim_timeout + 0)
        end
      end
    end
    if longest_claim >= 0 and lock.has_queue == 1 then
      local following = call('ZRANGE', lock.queue_key, told, told)[1]
      if following then
        local _, _, _, _, _, _, _, _, _, its = string.match(call('HGET', lock.waiters_key, following) or '', lock.WAITER)
        if its and its == lock.local_channel then
          lock.add_to_reply(following, -longest_claim)
        elseif its and its ~= '' then
          lock.publish(its, string.format('c %s %.0f', following, longest_claim))
        end
      end
    end
  end

  -- Removes expired leases and delays, grants the lock if it became free, and returns the current value of the lock's
  -- key.
  function lock.settle(has_changed)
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

  -- Releases the lock; value is that of its key. Returns 1 if the lock was released, 2 if it had been released before,
  -- 0 if it was not held. If hand-over.lua has started a longer reply, the number becomes its first element.
  function lock.release(id, value)
    lock.load(call('GET', lock.record_key))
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
    lock.save()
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
    local function add(id, owner, token, since, remaining, accepted, mode)
      local n = #reply
      reply[n + 1], reply[n + 2], reply[n + 3] = string.sub(id, 1, 8), owner, string.format('%.0f', token)
      reply[n + 4], reply[n + 5], reply[n + 6], reply[n + 7] = lock.us - since, remaining, 1 - accepted, mode
    end
    if value == lock.SHARED and lock.family ~= '' then
      local holders, all = {}, call('ZRANGE', lock.ends_key, 0, most - 1, 'WITHSCORES')
      for i = 1, #all, 2 do
        local id, remaining = all[i], all[i + 1] - lock.ms
        if id ~= except and remaining > 0 then
          local mode, token, since, _, accepted, _, _, _, owner =
            string.match(call('HGET', lock.holders_key, id) or '', lock.HOLDER)
          if mode then holders[#holders + 1] = { id, owner, token + 0, since, remaining, accepted, mode } end
        end
      end
      table.sort(holders, function(a, b) return a[3] < b[3] end)
      for _, holder in ipairs(holders) do add(unpack(holder)) end
    elseif value and value == lock.id then
      if lock.id ~= except then
        add(lock.id, lock.owner, lock.token, lock.since, call('PTTL', lock.key), lock.accepted, 'x')
      end
    elseif value then
      add('', '', 0, lock.us, call('PTTL', lock.key), 1, value == lock.SHARED and 's' or 'x')
    end
    return reply
  end

  lock.select(1)
  return lock
end
