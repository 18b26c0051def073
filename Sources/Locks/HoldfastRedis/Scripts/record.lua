-- SPDX-License-Identifier: Apache-2.0
-- The layout of the strings that a lock is stored in: its record, its holders and its waiters.
--
-- The first letter of a record is its form:
--   H     a plain hold, which is exclusive and has no waiters: token (16 digits), id (32), '.', ended requests, and
--         then '|seconds|microseconds|lease|lock delay|channel|owner'
--   G     everything else: the fields of write_record, separated by '|'
--   R, F  free, as earlier versions write it: as H, with dashes for the id in F. Those versions keep the TTL of such a
--         record when they grant the lock, so a record that expires soon must not have these forms.
-- Tokens and 'since' are in microseconds of the server's clock, all other times in milliseconds.
--
-- LockScripts puts the value of each one-line constant of this file in place of its name, so that a name costs nothing.

-- Ended requests are listed with the newest first. An entry is the second half of an id, which starts at this offset,
-- and '.' if the holder itself released the lock or '!' if not. Form G has up to 16 entries, and form H up to 7.
local SECOND_HALF = 17
local ENDED_LENGTH = 16 * 17
local PLAIN_ENDED_LENGTH = 7 * 17
-- Where the second half of the holder's id starts in forms H and R.
local ID_SECOND_HALF = 34
-- Replies identify a request by the start of its id, which does not reveal its secret.
local REFERENCE_LENGTH = 8

-- The fields of read_waiter, in their order.
local WAITER_FORMAT = '%d|%d|%s|%s|%s|%d|%s|%s|%s|%s|%s'

-- Gives a lock the readers and writers. Only open_lock calls this, so that fast paths do not pay for creating them.
local function add_formats(lock)
  -- Sets the fields of the lock that a record of any form contains, and returns the form. Leaves them as they are if
  -- the record is missing or unreadable.
  function lock.read_record(text)
    local TOKEN_START, TOKEN_END, ID_START, ID_END, ENDED_START = 2, 17, 18, 49, 51
    local form = text and string.match(text, '^[GHRF]')
    if form == 'G' then
      local token, id, since, expires, lease, delay, accepted, revoked, priority, delayed_until, tombstones_until,
        has_queue, next_limit, family, updater, upgrade_since, upgrade_holding, channel, ended, owner =
        string.match(text, '^G(%d+)|([^|]*)|(%d+)|(%d+)|(%d+)|(%d+)|(%d)|(%d)|(%-?%d+)|(%d+)|(%d+)|(%d)|(%d+)|' ..
          '(%a?)|([^|]*)|(%d+)|(%x*)|([^|]*)|([^|]*)|(.*)$')
      if not token then return form end
      lock.token, lock.id, lock.since, lock.expires = token + 0, id, since + 0, expires + 0
      lock.lease, lock.delay, lock.accepted, lock.revoked = lease + 0, delay + 0, accepted + 0, revoked + 0
      lock.priority, lock.channel, lock.owner = priority + 0, channel, owner
      lock.delayed_until, lock.tombstones_until, lock.ended = delayed_until + 0, tombstones_until + 0, ended
      lock.has_queue, lock.next_limit, lock.family, lock.updater = has_queue + 0, next_limit + 0, family, updater
      lock.upgrade_since, lock.upgrade_holding = upgrade_since + 0, upgrade_holding
    elseif form == 'H' then
      local ended, seconds, microseconds, lease, delay, channel, owner =
        string.match(text, '^([^|]*)|(%d+)|(%d+)|(%d+)|(%d+)|([^|]*)|(.*)$', ENDED_START)
      if not ended then return form end
      lock.token, lock.id = tonumber(string.sub(text, TOKEN_START, TOKEN_END)) or 0, string.sub(text, ID_START, ID_END)
      lock.since, lock.lease, lock.delay = seconds * 1000000 + microseconds, lease + 0, delay + 0
      lock.expires, lock.accepted = math.floor(lock.since / 1000) + lock.lease, 1
      lock.channel, lock.owner, lock.ended = channel, owner, ended
    elseif form then
      -- In R, the second half of the id and the '.' after it are the first ended request.
      lock.token = tonumber(string.sub(text, TOKEN_START, TOKEN_END)) or 0
      lock.ended = string.match(text, '^[^|]*', form == 'R' and ID_SECOND_HALF or ENDED_START)
    end
    return form
  end

  -- Returns the record of the lock in form G.
  function lock.write_record()
    return string.format('G%.0f|%s|%.0f|%.0f|%.0f|%.0f|%d|%d|%d|%.0f|%.0f|%d|%.0f|%s|%s|%.0f|%s|%s|%s|%s',
      lock.token, lock.id, lock.since, lock.expires, lock.id ~= '' and lock.lease or 0, lock.delay, lock.accepted,
      lock.revoked, lock.priority, lock.delayed_until, lock.tombstones_until, lock.has_queue, lock.next_limit,
      lock.family, lock.updater, lock.upgrade_since, lock.upgrade_holding, lock.channel, lock.ended, lock.owner)
  end

  -- Reads one of several holders, whose fields mean the same as those of the exclusive holder. Returns nil for a
  -- missing or unreadable entry. Numbers stay strings, because most are only copied.
  function lock.read_holder(text)
    local mode, token, since, delay, accepted, revoked, priority, channel, owner =
      string.match(text or '', '^([^|]*)|(%d+)|(%d+)|(%d+)|(%d)|(%d)|(%-?%d+)|([^|]*)|(.*)$')
    return mode and {
      mode = mode, token = token, since = since, delay = delay, accepted = accepted, revoked = revoked,
      priority = priority, channel = channel, owner = owner,
    }
  end

  function lock.write_holder(holder)
    return string.format('%s|%.0f|%.0f|%s|%d|%d|%d|%s|%s', holder.mode, holder.token, holder.since, holder.delay,
      holder.accepted, holder.revoked, holder.priority, holder.channel, holder.owner)
  end

  -- Reads a waiter in the same way. Its 'limit' is when it leaves the queue, or 0; acquire.lua describes the rest.
  function lock.read_waiter(text)
    local since, limit, lease, claim_timeout, delay, priority, mode, fairness, holding, channel, owner =
      string.match(text or '', '^(%d+)|(%d+)|(%d+)|(%d+)|(%d+)|(%-?%d+)|([^|]*)|(%a)|(%x*)|([^|]*)|(.*)$')
    return since and {
      since = since, limit = limit, lease = lease, claim_timeout = claim_timeout, delay = delay, priority = priority,
      mode = mode, fairness = fairness, holding = holding, channel = channel, owner = owner,
    }
  end

  -- Returns the entry of a waiter or of a new request.
  function lock.write_waiter(waiter, since, limit)
    return string.format(WAITER_FORMAT, since, limit, waiter.lease, waiter.claim_timeout, waiter.delay, waiter.priority,
      waiter.mode, waiter.fairness, waiter.holding, waiter.channel, waiter.owner)
  end
end

-- Shortcuts for the fast paths
-- ---------------------------------------------------------------------------------------------------------------------
-- Each pattern matches one usual state, and captures only the fields that its comment names. Anything else goes to the
-- readers above. They are not functions, because every call of a script creates its functions anew. Lua hashes
-- each byte of a new string, and matches patterns byte by byte, so long fields are found with a plain search and cut once.

-- A free lock without a queue: all between its token and its ended requests, which reach to the next '|'.
local FREE_FIELDS = '||0|0|0|0|0|0|0|0|0|0|0|||0|||'
-- The first byte after a token of 16 digits. Such tokens are compared as text, which costs less than converting them.
local AFTER_TOKEN = 18
-- The key of the high-water mark, except on a cluster.
local SERVER_MARK_KEY = 'hf:o:{}:token'

-- A plain hold without a lock delay: token.
local UNDELAYED_RECORD = '^H(%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d)[^|]*|%d+|%d+|%d+|0|'

-- An exclusive holder: token, id, since, delay, accepted, and all fields after that.
local HELD_RECORD = '^G(%d+)|([^|]*)|(%d+)|%d+|%d+|(%d+)|(%d)|(.*)$'
-- The same after its claim: token, id, since, expires, lease, delay, and all fields after 'accepted'.
local CLAIMED_FORMAT = 'G%.0f|%s|%s|%.0f|%s|%s|1|%s'

-- An exclusive holder with a queue, outside a lock delay: token, id, since, accepted, tombstones_until, next_limit,
-- ended, owner.
local QUEUED_RECORD = '^G(%d+)|([^|]*)|(%d+)|%d+|%d+|%d+|(%d)|%d|%-?%d+|0|(%d+)|1|(%d+)|||0||[^|]*|([^|]*)|(.*)$'
-- The same after a hand-over without a claim: token, id, since, expires, lease, delay, priority, tombstones_until,
-- has_queue, next_limit, channel, ended, owner.
local HANDED_OVER_FORMAT = 'G%.0f|%s|%.0f|%.0f|%s|%s|1|0|%s|0|%s|%d|%s|||0||%s|%s|%s'

-- An exclusive waiter that accepts such a hand-over: limit, lease, claim_timeout, delay, priority, channel, owner.
local DIRECT_WAITER = '^%d+|(%d+)|(%d+)|(%d+)|(%d+)|(%-?%d+)|x|d|%x*|([^|]*)|(.*)$'
-- Any waiter: channel.
local WAITER_CHANNEL = '^%d+|%d+|%d+|%d+|%d+|%-?%d+|[^|]*|%a|%x*|([^|]*)|'

