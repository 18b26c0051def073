# SPDX-License-Identifier: Apache-2.0
"""A Redis proxy that merges lock scripts into commands of a fixed size.

The server's cost for a lock depends on how many locks share a command, and in the client that depends on scheduling.
"""

import collections
import contextlib
import dataclasses
import io
import socket
import socketserver
import threading
from collections.abc import Iterator

KEYS_PER_LOCK = 2


def read_value(stream: io.BufferedIOBase) -> bytes:
    """Returns one RESP2 value, still encoded."""
    line = stream.readline()
    if line.startswith(b"$") and int(line[1:]) >= 0:
        return line + stream.read(int(line[1:]) + 2)
    if line.startswith(b"*"):
        return line + b"".join(read_value(stream) for _ in range(int(line[1:])))
    return line


def split_array(value: bytes) -> list[bytes]:
    stream = io.BytesIO(value)
    return [read_value(stream) for _ in range(int(stream.readline()[1:]))]


def array(values: list[bytes]) -> bytes:
    return b"*%d\r\n" % len(values) + b"".join(values)


@dataclasses.dataclass
class Command:
    words: list[bytes]
    reply: bytes | None = None

    @property
    def keys(self) -> int:
        """The number of keys of an `EVALSHA`, or 0 for other commands."""
        return int(self.words[2].split()[1]) if self.words[0].endswith(b"EVALSHA\r\n") else 0


def merged(commands: list[Command]) -> bytes:
    """Combines calls of one script as Holdfast does: the keys of all locks, then the arguments of all locks."""
    keys = [word for command in commands for word in command.words[3 : 3 + command.keys]]
    arguments = [word for command in commands for word in command.words[3 + command.keys :]]
    count = b"%d" % len(keys)
    return array([*commands[0].words[:2], b"$%d\r\n%s\r\n" % (len(count), count), *keys, *arguments])


def distribute(reply: bytes, commands: list[Command]) -> None:
    """Gives each merged command its part of the reply. A script for a single lock does not reply with an array."""
    if len(commands) == 1:
        commands[0].reply = reply
        return
    answers = iter(split_array(reply))
    for command in commands:
        own = [next(answers) for _ in range(command.keys // KEYS_PER_LOCK)]
        command.reply = own[0] if len(own) == 1 else array(own)


class Connection(socketserver.StreamRequestHandler):
    server: "BatchingProxy"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # The first queue is in the client's order, and the second in the order of the replies from Redis.
        self.unanswered = collections.deque[Command]()
        self.sent = collections.deque[list[Command]]()
        waiting = collections.defaultdict[bytes, list[Command]](list)
        with socket.create_connection(("127.0.0.1", self.server.redis_port)) as redis, contextlib.suppress(ConnectionError):
            threading.Thread(target=self.relay_replies, args=[redis.makefile("rb")], daemon=True).start()
            while value := read_value(self.rfile):
                command = Command(split_array(value))
                self.unanswered.append(command)
                if not (self.server.locks_per_command and command.keys):
                    self.sent.append([command])
                    redis.sendall(value)
                    continue
                script = command.words[1]
                waiting[script].append(command)
                if sum(each.keys for each in waiting[script]) >= self.server.locks_per_command * KEYS_PER_LOCK:
                    self.sent.append(batch := waiting.pop(script))
                    redis.sendall(merged(batch))

    def relay_replies(self, replies: io.BufferedIOBase) -> None:
        with contextlib.suppress(OSError):
            while reply := read_value(replies):
                if not self.sent:
                    self.request.sendall(reply)  # a message of a subscription
                    continue
                distribute(reply, self.sent.popleft())
                while self.unanswered and self.unanswered[0].reply:
                    self.request.sendall(self.unanswered.popleft().reply)


class BatchingProxy(socketserver.ThreadingTCPServer):
    daemon_threads = True
    # Nothing is merged while this is 0. Set it while the client is idle, to the number of its tasks.
    locks_per_command = 0

    def __init__(self, redis_port: int) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.redis_port = redis_port


@contextlib.contextmanager
def batching_proxy(redis_port: int) -> Iterator[BatchingProxy]:
    with BatchingProxy(redis_port) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
