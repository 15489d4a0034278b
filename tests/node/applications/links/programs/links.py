"""A small link service. Its argument is `api`, `indexer` or `backfill`."""

import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

VERSION = os.environ["VERSION"]
SCHEMA = int(os.environ.get("SCHEMA", "1"))
LIVENESS_PATH = os.environ.get("LIVENESS_PATH", "/healthz")
PORT = int(os.environ.get("PORT", "8080"))
DATABASE = (os.environ.get("DATABASE_HOST", "redis"), int(os.environ.get("DATABASE_PORT", "6379")))

BACKFILL_SECS = 45


@contextmanager
def connect() -> Iterator[Callable[[str], str]]:
    """Yields a function that runs a Redis command whose reply is a single value. Nil becomes an empty string."""
    with socket.create_connection(DATABASE, timeout=5) as connection, connection.makefile() as replies:

        def run(command: str) -> str:
            connection.sendall(f"{command}\r\n".encode())
            reply = replies.readline().strip()
            if not reply or reply.startswith("-"):
                raise OSError(f"Redis: {reply[1:] or 'connection closed'}")
            if reply == "$-1":
                return ""
            return replies.readline().strip() if reply.startswith("$") else reply[1:]

        run(f"AUTH {os.environ['DATABASE_USER']} {os.environ['DATABASE_PASSWORD']}")
        yield run


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path == LIVENESS_PATH:
            self.reply(200, VERSION)
        elif self.path in ("/readyz", "/status", "/search"):
            self.execute("PING")
        else:
            self.reply(404, "not found")

    def do_POST(self) -> None:
        link = int(self.path.removeprefix("/links/"))
        self.execute(f"SET schema {SCHEMA}", f"SADD links {link}", f"RPUSH queue {link}")

    def execute(self, *commands: str) -> None:
        try:
            with connect() as redis:
                for command in commands:
                    redis(command)
        except OSError as error:
            print(error)
            self.reply(503, str(error))
        else:
            self.reply(200, VERSION)

    def reply(self, status: int, body: str) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        """Keeps the probes out of the container's log."""


def serve() -> None:
    ThreadingHTTPServer(("", PORT), Handler).serve_forever(poll_interval=5)


def indexer() -> None:
    """Exits on any error, and relies on the kubelet to restart it."""
    threading.Thread(target=serve, daemon=True).start()
    with connect() as redis:
        while True:
            redis(f"SET heartbeat {VERSION} EX 10")
            schema = int(redis("GET schema") or SCHEMA)
            if schema > SCHEMA:
                sys.exit(f"unsupported event schema {schema}")
            # Removing by value, after the write, loses no link in a crash or beside a second indexer.
            while link := redis("LINDEX queue 0"):
                redis(f"SADD index {link}")
                redis(f"LREM queue 1 {link}")
            time.sleep(1)


def backfill() -> None:
    time.sleep(BACKFILL_SECS)
    with connect() as redis:
        redis("SUNIONSTORE search links")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    commands = {"api": serve, "indexer": indexer, "backfill": backfill}
    commands[sys.argv[1]]()
