-- SPDX-License-Identifier: Apache-2.0
-- Releases a lock, and grants it to the next requests in its queue.
--
-- KEYS: lock, record. ARGV: id, minimum_token. In all scripts, minimum_token is the minimum of new tokens, if another
-- server may have issued tokens that this one does not know.
--
-- Returns 1 if the lock was released, 0 if it was not held, 2 if it had been released before.
return for_each_lock(function(key, record_key, third_key, id, minimum_token)
  local value = not (lock and lock.is_unsaved) and call('GET', key)
  local record = value == id and record_key and call('GET', record_key)
  local string, FORM_H = string, 72
  local bar = record and string.byte(record) == FORM_H and string.find(record, '|', ID_SECOND_HALF, true)
  if not bar then return load_lock(key, record_key, third_key, (minimum_token or 0) + 0, record).release(id, value) end

  -- Fast path: a plain hold. Start with a command that frees memory. A server without free memory then permits the
  -- others too.
  call('DEL', key)
  local token = string.sub(record, 2, AFTER_TOKEN - 1)
  -- Usually the mark covers the token since the grant. LockScripts puts the limit's digits between the quotes.
  if not third_key then mark = mark or redis.pcall('GET', SERVER_MARK_KEY) or '' end
  local is_covered = mark and #mark == 16 and token <= mark and mark <= 'LARGEST_TOKEN'
  local ttl = is_covered and '60000' or open_server().record_ttl(tonumber(token) or 0, 0)
  call('SET', record_key, 'G' .. token .. FREE_FIELDS .. string.sub(record, ID_SECOND_HALF, bar), 'PX', ttl)
  return 1
end)
