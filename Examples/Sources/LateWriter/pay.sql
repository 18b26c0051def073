-- SPDX-License-Identifier: Apache-2.0
-- Pays an invoice once. `token` is the fencing token of the lock.
BEGIN;
SELECT holdfast.check('invoices/42', :token);
INSERT INTO payment SELECT 42, :'worker' WHERE NOT EXISTS (SELECT FROM payment WHERE invoice = 42);
COMMIT;
