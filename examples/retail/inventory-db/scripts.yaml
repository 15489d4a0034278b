apiVersion: v1
kind: ConfigMap
metadata:
  name: inventory-db-scripts
data:
  # Drover binds region, and leaves POSTGRES_USER and PGDATA to the shell.
  10-schema.sh: |
    #!/bin/sh
    set -eu
    psql --username "${POSTGRES_USER:-postgres}" <<SQL
      CREATE TABLE IF NOT EXISTS stock (store integer, sku text, amount integer, PRIMARY KEY (store, sku));
      COMMENT ON TABLE stock IS 'kept in ${region}';
    SQL
    echo "schema ready in ${PGDATA}"
