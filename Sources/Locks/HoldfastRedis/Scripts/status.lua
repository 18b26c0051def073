-- SPDX-License-Identifier: Apache-2.0
-- Describes locks without changing them.
--
-- KEYS: lock and record of each lock.
--
-- Returns for each lock { remaining lock delay, { holder… }, { waiter… } }. A holder has seven fields: reference,
-- owner, token, µs held, ms left, 1 if it has not claimed the lock yet, mode. So does a waiter: reference, µs waited,
-- owner, mode, priority, fairness, references of held locks.
local lock = open_lock(KEYS, 0)
local answers = {}
for i = 1, #KEYS / lock.step do
  lock.select(i)
  answers[i] = describe(lock, 1000)
end
return answers
