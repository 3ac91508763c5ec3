"""Prints the number of rows and of distinct ids in an Iceberg table, as JSON.

The table is in a JDBC catalog in PostgreSQL, which is read with psql. The credentials for S3 are in
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Exits with 1 if the table does not exist yet.
"""

import argparse
import importlib
import json
import os
import subprocess
import sys
from importlib.resources import files
from urllib.parse import urlsplit

LOOKUP = "SELECT metadata_location FROM iceberg_tables WHERE table_namespace || '.' || table_name = :'table'"


def metadata_location(catalog: str, table: str) -> str:
    """Returns the URL of the table's current metadata file."""
    psql = ["psql", "-XAtw", "-v", "ON_ERROR_STOP=1", "-v", f"table={table}", "-d", catalog]
    result = subprocess.run(psql, input=LOOKUP, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode != 0 or not result.stdout.strip():
        sys.exit(f"cannot find the table {table} in the catalog")
    return result.stdout.strip()


def count(location: str, endpoint: str, region: str, column: str) -> dict[str, int]:
    """Scans the table that the metadata file at `location` describes."""
    # Imported by name, because the linter's environment does not have DuckDB.
    duckdb = importlib.import_module("duckdb")
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ["httpfs", "avro", "iceberg"]:
        directory = files(f"duckdb_extension_{name}") / "extensions" / f"v{duckdb.__version__}"
        database.load_extension(str(directory / f"{name}.duckdb_extension"))
    url = urlsplit(endpoint)
    credentials = [os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]]
    database.execute(
        "CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, REGION ?, ENDPOINT ?, USE_SSL ?, URL_STYLE 'path')",
        [*credentials, region, url.netloc, url.scheme == "https"],
    )
    identifier = column.replace('"', '""')
    query = f'SELECT count(*), count(DISTINCT "{identifier}") FROM iceberg_scan(?)'
    rows, distinct = database.execute(query, [location]).fetchone()
    return {"rows": rows, "distinct": distinct}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--catalog", required=True, help="such as postgresql://USER@HOST:PORT/DATABASE")
    parser.add_argument("--s3", required=True, help="such as http://HOST:PORT")
    parser.add_argument("--region", default="us-east-1")
    parser.add_argument("--table", default="shop.orders")
    parser.add_argument("--column", default="id", help="the column whose distinct values are counted")
    args = parser.parse_args()
    location = metadata_location(args.catalog, args.table)
    print(json.dumps(count(location, args.s3, args.region, args.column)))


if __name__ == "__main__":
    main()
