#!/bin/bash
# The entry point of the stand-in for PostgreSQL's image. As there, the first start creates the database `postgres`,
# whose superuser needs POSTGRES_PASSWORD from other hosts and no password within the container.
set -euo pipefail

if [ ! -d "${PGDATA:?}/base" ]; then
  echo "${POSTGRES_PASSWORD:?}" >/tmp/password
  initdb --no-sync --no-locale --encoding=UTF8 --auth=trust --pwfile=/tmp/password
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
