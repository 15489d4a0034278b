#!/bin/sh
# Creates the database on an empty volume, and runs PostgreSQL with the given arguments.
set -eu
export PGDATA=/data/pg

if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" > /tmp/password
  TZ=UTC initdb --username=postgres --pwfile=/tmp/password --auth-host=scram-sha-256 --auth-local=trust \
    --wal-segsize=1 --no-sync --locale=C --encoding=UTF8
  echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
  postgres --single -F postgres <<END
create role store login password '$APP_PASSWORD'
create database store owner store strategy file_copy
END
fi
chmod 700 "$PGDATA"
rm -f "$PGDATA/postmaster.pid"
sleep "$RECOVERY_SECS"    # stands in for the replay of a large WAL

# Stands in for a load that fills a WAL segment every few seconds.
while [ -d /archive ] && sleep 3; do
  psql --host=/tmp --username=postgres --command='select txid_current(), pg_switch_wal()' > /dev/null || true
done &

# On SIGTERM, PostgreSQL would wait for its clients to leave. Its official image also stops it with SIGINT.
postgres "$@" &
trap 'kill -INT $!; wait $!; exit' TERM
wait $!
