-- SPDX-License-Identifier: Apache-2.0
-- Returns the generations of a namespace with an epoch, and renews their time to live.
--
-- KEYS: the generations of the namespace, the index of its tags. ARGV: 1 to write, 0 to change nothing.
--
-- If the server accepts no writes, the read succeeds all the same.
if ARGV[1] == '1' then pcall(save, 0) end
return encoded()
