-- SPDX-License-Identifier: Apache-2.0
-- Grants a lock, or adds the request to its queue. If the request is sent again, returns its current state.
--
-- KEYS: lock, record. ARGV:
--   1  id of the request
--   2  lease
--   3  '|lease|lock delay|channel|owner', in the form of the record for a plain hold
--   4  'L W|C|P|F M:H N @T' without the spaces:
--        L  whether to wait (q) or not (f); in capitals unless the request is exclusive and has no priority
--        W  wait limit, or 0
--        C  claim timeout
--        P  head start in the queue for its priority, in microseconds
--        F  fair (f), fair without a claim by a waiter of the same store (d), fair on a server of a majority (m), or
--           barging (b)
--        M  mode: exclusive (x), shared (s), update (u), or one of N permits (pN)
--        H  references of the locks that the owner holds
--        N  optional: how many requests wait in the process, in fewer hexadecimal digits than a reference; stored with H
--        T  optional: how long the request has waited in its process, in microseconds
-- If another server may have issued tokens that this one does not know:
--   5  minimum of a new token
--   6  minimum of a token that was issued by a hand-over, when this request claims the lock
--   7  number of this attempt on this server, from 1; see yield.lua
--
-- Returns the token; 0 if the request has ended; -1 if the queue is full; { 1 waiting or 2 busy, position, when to ask
-- again, holder… }; or an error if the key contains data of another program.

-- The time in 16 digits.
local now

return for_each_lock(function(key, record_key, third_key, ...)
  local id, lease, description, options, minimum_token, minimum_accepted, attempt = ...
  local string = string
  local record_name = record_key or 'hf:{' .. key .. '}:h'
  minimum_token = minimum_token and minimum_token + 0 or 0
  if attempt and attempt ~= '1' then
    call('SET', string.sub(record_name, 1, -2) .. 't:' .. id .. ':y', attempt, 'PX', 60000)
  end

  -- Fast path: a plain request for a free lock without a queue.
  local record = lock and lock.is_unsaved and '' or call('GET', record_name)
  local fields = record and string.find(record, FREE_FIELDS, 3, true)
  local is_free = fields and fields <= AFTER_TOKEN or not record and call('EXISTS', 'hf:{' .. key .. '}:q') == 0
  local FIRST_LOWERCASE = 97
  if is_free and string.byte(options) >= FIRST_LOWERCASE then
    local last, ended = nil, ''
    if record then
      local start = fields + #FREE_FIELDS
      if string.find(record, string.sub(id, SECOND_HALF), start, true) then return 0 end
      local bar, limit = string.find(record, '|', start, true) or start, start + PLAIN_ENDED_LENGTH
      last, ended = string.sub(record, 2, fields - 1), string.sub(record, start, (bar < limit and bar or limit) - 1)
    end
    if call('SET', key, id, 'NX', 'PX', lease) then
      if not now then
        clock = clock or call('TIME')
        now = clock[1] .. (#clock[2] == 6 and clock[2] or string.sub('00000' .. clock[2], -6))
      end
      -- Usually the clock is ahead of all tokens. It is then the token and the new mark, and can stay text.
      local token, digits, ttl
      if record_key and not third_key and #now == 16 and (not last or #last == 16 and last < now) then
        mark = mark or redis.pcall('GET', SERVER_MARK_KEY) or ''
        token = (last and mark == now or #mark == 16 and mark < now) and now + 0
      end
      if token and token >= minimum_token and token <= LARGEST_TOKEN and
        (mark == now or not redis.pcall('SET', SERVER_MARK_KEY, now).err) then
        mark, digits, ttl = now, now, string.format('%d', lease + 60000)
      else
        local server = open_server()
        token = server.next_token(last and tonumber(last) or 0, minimum_token)
        digits = #now == 16 and token == server.read_clock() and now or string.format('%016d', token)
        ttl = server.record_ttl(token, lease, digits)
      end
      record = 'H' .. digits .. id .. '.' .. ended .. '|' .. clock[1] .. '|' .. clock[2] .. description
      call('SET', record_name, record, 'PX', ttl)
      return token
    end
  end

  local server = open_server()
  minimum_accepted = (minimum_accepted or 0) + 0
  local value = record and not is_free and string.sub(record, 1, 1) == 'G' and call('GET', key)

  -- Fast path: the lock was handed over to this request, which claims it now.
  if value == id then
    local token, holder, since, delay, accepted, rest = string.match(record, HELD_RECORD)
    if holder == id then
      call('PEXPIRE', key, lease)
      local ms = math.floor(server.read_clock() / 1000)
      token = token + 0
      -- The client that handed over the lock may have seen fewer tokens than the one that claims it.
      if accepted == '0' and minimum_accepted > token then token = minimum_token end
      record = string.format(CLAIMED_FORMAT, token, id, since, ms + lease, lease, delay, rest)
      call('SET', record_name, record, 'PX', server.record_ttl(token, lease))
      return token
    end
  end

  -- Fast path: a plain request joins a queue behind an exclusive holder. The record stays as it is, so the
  -- wait limit of the request must not be the earliest. Not on a cluster.
  if value and record_key and not third_key and string.sub(options, 1, 1) == 'q' then
    local token, holder, since, accepted, tombstones_until, next_limit, recent, owner =
      string.match(record, QUEUED_RECORD)
    if holder == value and holder ~= id and not string.find(recent, string.sub(id, SECOND_HALF), 1, true) then
      local us = server.read_clock()
      local ms = math.floor(us / 1000)
      local wait_limit, claim_timeout, fairness, holding, waited =
        string.match(options, '^q(%d+)|(%d+)|0|(%a)x:(%x*)@?(%d*)$')
      local arrived = us - (tonumber(waited or '') or 0)
      local limit = wait_limit == '0' and 0 or ms + (wait_limit or 0)
      local base = string.sub(record_name, 1, -2)
      if wait_limit and (next_limit == '0' or next_limit + 0 > ms) and
        (limit == 0 or next_limit ~= '0' and limit >= next_limit + 0) and
        (tombstones_until + 0 <= ms or call('EXISTS', base .. 't:' .. id) == 0) then
        local count = call('ZCARD', base .. 'q')
        if count > 0 and count < MAXIMUM_WAITERS and
          call('ZADD', base .. 'q', 'NX', string.format('%d', arrived), id) == 1 then
          local delay, channel, own = string.match(description, '^|%d+|(%d+)|([^|]*)|(.*)$')
          call('HSET', base .. 'w', id, string.format(WAITER_FORMAT, arrived, limit, lease, claim_timeout, delay, 0,
            'x', fairness, holding, channel, own))
          server.keep_queue(base .. 'q', base .. 'w')
          local position, remaining = call('ZRANK', base .. 'q', id), call('PTTL', key)
          local wait = remaining < 0 and 1000 or remaining
          if channel == '' then wait = math.min(wait, 100) end
          local reference = string.sub(holder, 1, REFERENCE_LENGTH)
          return { 1, position, wait, reference, owner, token, us - since, remaining, 1 - accepted, 'x' }
        end
      end
    end
  end

  -- All other cases follow the rules in lock.lua.
  local lock = load_lock(key, record_key, third_key, minimum_token, record)
  local was_withdrawn = lock.tombstones_until > lock.ms and redis.pcall('EXISTS', lock.tombstone .. id) == 1
  if was_withdrawn or lock.has_ended(id) then return 0 end
  local request = lock.read_request(id, lease, description, options)
  local mode = request.mode
  lock.caller = id
  value = lock.settle()

  -- The request holds the lock already: it was sent again, or it claims a lock that was handed over.
  local holder = lock.family ~= '' and call('HGET', lock.holders_key, id)
  if holder then
    local token = lock.renew_holder(id, holder, lease, minimum_accepted)
    lock.save()
    return token
  end
  if value == id then
    if lock.id == id then
      call('PEXPIRE', lock.key, lease)
      if lock.accepted == 0 and minimum_accepted > lock.token then lock.token = minimum_token end
      lock.accepted, lock.expires, lock.lease = 1, lock.ms + lease, lease + 0
    else
      lock.grant(id, request, lease, 1)
    end
    lock.save()
    return lock.token
  end

  -- The lock is granted if the mode fits, and the request has to let no earlier request go first.
  local position = lock.has_queue == 1 and call('ZRANK', lock.queue_key, id)
  local is_vote = request.fairness == 'm'
  -- The servers of a majority can have different orders, so two requests must never wait for each other there. A
  -- queued request waits only behind a stronger mode, which has a later letter: s, u, x. A new one waits behind all,
  -- except a reader behind readers.
  local function waits_behind(waiter)
    if waiter.fairness == 'b' then return false end
    return not is_vote or waiter.mode > mode or not position and mode ~= 's'
  end
  local function find_earlier()
    if request.fairness == 'b' or lock.has_queue == 0 or is_vote and position and mode == 'x' then return nil end
    local index = 0
    while true do
      local next = call('ZRANGE', lock.queue_key, index, index, 'WITHSCORES')
      if not next[1] or next[1] == id or (not position and next[2] + 0 > request.rank) then return nil end
      local waiter = lock.get_waiter(next[1]) or { mode = 'x', claim_timeout = 0 }
      if waits_behind(waiter) then return waiter end
      index = index + 1
    end
  end
  local fits = lock.fits(mode)
  local earlier = fits and find_earlier()
  if fits and not earlier then
    if position then
      lock.dequeue(id)
      lock.check_queue()
    end
    if lock.is_migrating and lock.family == '' and mode ~= 'x' then
      -- The grant needs keys that can no longer be created on this node.
      lock.save()
      return redis.error_reply('TRYAGAIN the lock migrates with its slot')
    end
    lock.grant(id, request, lease, 1)
    local token = lock.token
    if position then lock.grant_next(true) end
    lock.save_with_next(value)
    return token
  end

  -- The request has to wait.
  local refusal = lock.refuse_data(value)
  if refusal then return refusal end
  local verdict, channel = 1, request.channel
  if position then
    lock.restart_wait(id, request.wait_limit, channel, request.holding)
  elseif not request.waits then
    verdict, position = 2, 0
  elseif lock.is_migrating and lock.has_queue == 0 then
    -- A new queue can no longer be created on this node, so the request asks again soon.
    position, channel = 0, ''
  else
    if lock.has_queue == 1 and call('ZCARD', lock.queue_key) >= MAXIMUM_WAITERS then
      lock.save()
      return -1
    end
    lock.enqueue(request)
    position = call('ZRANK', lock.queue_key, id)
  end
  if verdict == 1 and lock.has_queue == 1 then server.keep_queue(lock.queue_key, lock.waiters_key) end
  lock.save()
  local wait = 0
  if lock.family ~= '' then
    wait = math.max(0, call('ZRANGE', lock.ends_key, 0, 0, 'WITHSCORES')[2] - lock.ms)
  elseif value then
    wait = call('PTTL', lock.key)
    -- No message is published when a holder of another library releases the lock.
    if wait < 0 then wait = 1000 end
    if lock.is_foreign and position == 0 then wait = math.min(wait, 100) end
  elseif earlier then
    -- The lock is free, and a request that was notified has this long to take it.
    wait = earlier.claim_timeout + 0
  end
  -- A request without a channel gets no messages.
  if channel == '' then wait = math.min(wait, 100) end
  if lock.delayed_until > lock.ms then wait = math.max(wait, lock.delayed_until - lock.ms) end
  -- Readers that the request could join are not in its way. Each server of a majority would list a hundred of them.
  if earlier and is_vote then return { verdict, position, wait } end
  return lock.append_holders({ verdict, position, wait }, value, MAXIMUM_BLOCKERS)
end)
