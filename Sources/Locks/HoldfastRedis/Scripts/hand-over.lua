-- SPDX-License-Identifier: Apache-2.0
-- Releases a lock that other requests of the same store wait for. If one of them is next, the reply grants it the lock:
-- no message is sent, and it need not claim the lock. All others are notified as by release.lua.
--
-- This is for a single server that decides alone. If the reply does not reach the store, all its waiting requests ask
-- again.
--
-- KEYS: lock, record. ARGV: id, channel of the store.
--
-- Returns the same as release.lua; or { this number, id, token, … } if requests of the store must be notified. The list
-- can end with the id of the next request and a negative number, which is the time in ms after which it should ask.
local id, local_channel = ARGV[1], ARGV[2]

-- Fast path: the lock passes from one exclusive holder to the next.
local both = call('MGET', KEYS[1], KEYS[2])
if both[1] == id and both[2] then
  local token, holder, _, _, tombstones_until, next_limit, ended = string.match(both[2], QUEUED_RECORD)
  local base = string.sub(KEYS[2], 1, -2)
  local first = holder == id and call('ZRANGE', base .. 'q', 0, 1) or {}
  local head, following = first[1], first[2]
  if head then
    local waiters = call('HMGET', base .. 'w', head, following or head)
    local limit, lease, claim_timeout, delay, priority, channel, owner =
      string.match(waiters[1] or '', DIRECT_WAITER)
    local server = open_server()
    local us = server.read_clock()
    local ms = math.floor(us / 1000)
    if channel == local_channel and (limit == '0' or limit + 0 > ms) and (next_limit == '0' or next_limit + 0 > ms) then
      -- Start with commands that free memory. A server without free memory then permits the others too.
      call('ZREM', base .. 'q', head)
      call('HDEL', base .. 'w', head)
      call('SET', KEYS[1], head, 'PX', lease)
      token = server.next_token(token + 0, 0)
      if not string.find(ended, string.sub(id, SECOND_HALF), 1, true) then
        ended = string.sub(string.sub(id, SECOND_HALF) .. '.' .. ended, 1, ENDED_LENGTH)
      end
      local record = string.format(HANDED_OVER_FORMAT, token, head, us, ms + lease, lease, delay, priority,
        tombstones_until, following and 1 or 0, following and next_limit or 0, channel, ended, owner)
      call('SET', KEYS[2], record, 'PX', server.record_ttl(token, lease))
      if following then
        local its = string.match(waiters[2] or '', WAITER_CHANNEL)
        if its == local_channel then return { 1, head, token, following, -claim_timeout } end
        if its and its ~= '' then redis.pcall('PUBLISH', its, 'c ' .. following .. ' ' .. claim_timeout) end
      end
      return { 1, head, token }
    end
  end
end

local lock = open_lock(KEYS, 0)
lock.local_channel = local_channel
function lock.add_to_reply(who, number)
  lock.reply = lock.reply or { 1 }
  lock.reply[#lock.reply + 1] = who
  lock.reply[#lock.reply + 1] = number
end
lock.load(call('GET', lock.record_key))
return lock.release(id, call('GET', lock.key))
