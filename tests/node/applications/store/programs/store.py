"""A small store. Its argument is `web`, `worker`, `migrate` or `report`; the image's TRAITS select a version's bugs."""

import http.client
import json
import os
import signal
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import psycopg2

VERSION = os.environ["VERSION"]
TRAITS = os.environ.get("TRAITS", "").split()
STARTED = time.monotonic()
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")

CONNECTION_LIFETIME_SECS = 8
POOL_EXHAUSTED_AFTER_SECS = 25
# Reaches the container's limit in about 20 seconds.
LEAK_BYTES_PER_SEC = 2_500_000
SLOW_MIGRATION_SECS = 45
LEASE_INTERVAL_SECS = 8

SCHEMA = """
create table products(id int primary key, price int);
insert into products values (1, 499);
create table orders(id int primary key, total int, version text, shipped bool default false);
create table reports(at timestamptz default now(), orders int, version text);
"""


def uptime() -> float:
    return time.monotonic() - STARTED


class Database:
    def __init__(self) -> None:
        self.connection = psycopg2.connect(
            host="db",
            user="store",
            dbname="store",
            password=os.environ["DB_PASSWORD"],
            connect_timeout=5,
            tcp_user_timeout=3000,
        )
        self.connection.autocommit = True
        self.opened = uptime()

    def query(self, statement: str, *parameters: object) -> list[Any]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement, parameters or None)
            return list(cursor) if cursor.description else []


class Pool:
    """One connection with a limited lifetime, so that a changed name or password soon takes effect."""

    def __init__(self) -> None:
        self.database = Database()
        self.lock = threading.Lock()

    def query(self, statement: str, *parameters: object) -> None:
        if "leaks-connections" in TRAITS and uptime() > POOL_EXHAUSTED_AFTER_SECS:
            raise RuntimeError("connection pool exhausted")
        if not self.lock.acquire(timeout=2):
            raise RuntimeError("no free connection")
        try:
            if self.database.connection.closed or uptime() - self.database.opened > CONNECTION_LIFETIME_SECS:
                self.database.connection.close()
                self.database = Database()
            self.database.query(statement, *parameters)
        finally:
            self.lock.release()


class Handler(BaseHTTPRequestHandler):
    pool: Pool

    def do_GET(self) -> None:
        self.reply(self.check_health)

    def do_POST(self) -> None:
        self.reply(self.place_order)

    def check_health(self) -> None:
        if self.path == "/readyz":
            self.pool.query("select 1")

    def place_order(self) -> None:
        order = int(self.path.removeprefix("/orders/"))
        with socket.create_connection(("cache", 6379), timeout=2) as cache:
            cache.sendall(b"INCR visits\r\n")
            if not cache.recv(64).startswith(b":"):
                raise RuntimeError("the cache refused the visit")
        price = "price_cents" if "renames-column" in TRAITS else "price"
        self.pool.query(f"insert into orders(id, total, version) select %s, {price}, %s from products", order, VERSION)
        with open("/var/log/store/access.log", "a") as log:
            print("order", order, file=log)

    def reply(self, action: Callable[[], None]) -> None:
        try:
            action()
            status, body = 200, VERSION
        except (OSError, RuntimeError, psycopg2.Error) as error:
            status, body = 500, str(error).partition("\n")[0]
            print(body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        """Keeps the probes out of the container's log."""


def leak_memory() -> None:
    held = []
    while True:
        held.append(b"x" * LEAK_BYTES_PER_SEC)
        time.sleep(1)


def web() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    Handler.pool = Pool()
    time.sleep(int(os.environ["WARMUP_SECS"]))
    if "leaks-memory" in TRAITS:
        threading.Thread(target=leak_memory, daemon=True).start()
    ThreadingHTTPServer(("", 8080), Handler).serve_forever(poll_interval=5)


def check_lease(api: http.client.HTTPSConnection) -> None:
    """Stands in for leader election, which needs the worker's Role."""
    namespace = (ACCOUNT / "namespace").read_text()
    headers = {"Authorization": "Bearer " + (ACCOUNT / "token").read_text()}
    api.request("GET", f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/worker", headers=headers)
    response = api.getresponse()
    response.read()
    if response.status == 403:
        sys.exit("leader election lost: leases is forbidden")


def worker() -> None:
    stop_at = float(os.environ.get("LIFETIME_SECS", "inf"))

    def drain(*_: object) -> None:
        nonlocal stop_at
        stop_at = uptime() + int(os.environ["DRAIN_SECS"])

    signal.signal(signal.SIGTERM, drain)
    batch = json.loads(Path("/etc/worker/config.json").read_text())["batch"]
    database = Database()
    context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    api = http.client.HTTPSConnection(os.environ["KUBERNETES_SERVICE_HOST"], context=context, timeout=30)
    lease_due = 0.0
    while uptime() < stop_at:
        if uptime() >= lease_due:
            check_lease(api)
            lease_due = uptime() + LEASE_INTERVAL_SECS
        waiting = "select id from orders where not shipped limit %s"
        database.query(f"update orders set shipped = true where id in ({waiting})", batch)
        time.sleep(2)


def wait_for_database() -> Database:
    for _ in range(60):
        try:
            return Database()
        except psycopg2.OperationalError:
            time.sleep(2)
    return Database()


def migrations() -> dict[str, str]:
    steps = {"schema": SCHEMA}
    if VERSION != "1.0":
        steps["note"] = "alter table orders add column note text"
    if "slow-migration" in TRAITS:
        steps["index"] = f"select pg_sleep({SLOW_MIGRATION_SECS}); create index on orders(version)"
    if "renames-column" in TRAITS:
        steps["cents"] = "alter table products rename price to price_cents"
    if "failing-migration" in TRAITS:
        # Fails on a table that has rows.
        steps["customer"] = "alter table orders add column customer text not null"
    return steps


def migrate() -> None:
    database = wait_for_database()
    database.query("create table if not exists migrations(name text primary key)")
    applied = {name for (name,) in database.query("select name from migrations")}
    if "slow-migration" in TRAITS and "first-attempt" not in applied:
        database.query("insert into migrations values ('first-attempt')")
        sys.exit("canceling statement due to lock timeout")
    for name, statement in migrations().items():
        if name not in applied:
            database.query(statement)
            database.query("insert into migrations values (%s)", name)


def report() -> None:
    table = "order_lines" if "failing-report" in TRAITS else "orders"
    Database().query(f"insert into reports(orders, version) select count(*), %s from {table}", VERSION)


if __name__ == "__main__":
    commands = {"web": web, "worker": worker, "migrate": migrate, "report": report}
    commands[sys.argv[1]]()
