# Settings of holdfast-serve.service; `man holdfast-serve` describes them.
# After a change: systemctl restart holdfast-serve

# Only this machine. For others write 0.0.0.0:8600, and use `tls` or a proxy, because requests contain tokens.
listen: 127.0.0.1:8600

# A file on this machine. Programs share locks with the server only if they name the same store.
# HOLDFAST_STORE=URL in /etc/holdfast/store (mode 600) replaces this line. Write a URL with a password there.
store: sqlite:/var/lib/holdfast-serve/locks.db

# Nobody is admitted until you make a token: holdfast tokens new NAME --role locker
access: /etc/holdfast/access.json

# The server rotates this file itself. While it cannot write the file, it refuses changes by operators; locks go on.
audit:
  file: /var/log/holdfast/audit.log

# The server must be able to read the key: chown root:holdfast-serve key.pem && chmod 640 key.pem
#tls:
#  certificate: /etc/holdfast/cert.pem
#  key: /etc/holdfast/key.pem

#rateLimit: 600/1m+50

#alerts:
#  webhook: https://alerts.example.com/hook
