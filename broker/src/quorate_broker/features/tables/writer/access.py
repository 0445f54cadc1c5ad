"""Reads the writer's credentials for the Admin API, the registry and an external catalog.

The writer connects to the brokers as a processor does. Read next: `supervisor`.
"""

from __future__ import annotations

from pathlib import Path

from quorate_broker.features.processors import credentials
from quorate_broker.features.tables.writer.options import Options
from quorate_broker.interfaces.web.admin_client import AdminClient

CATALOG_FILES = ("token", "credential")


def list_files(options: Options) -> list[Path]:
    """Return the files whose change makes the writer connect again."""
    found = credentials.list_files(options)
    own = options.admin_ca_file, options.admin_cert_file, options.admin_key_file
    found += filter(None, (*own, options.catalog_ca_file))
    return found + _list_catalog_files(options)


def load_admin(options: Options) -> list[AdminClient]:
    clients = credentials.load_http(options, options.admin_urls, options.admin_ca_file)
    if options.admin_cert_file is not None and (tls := clients[0].tls) is not None:
        tls.load_cert_chain(options.admin_cert_file, options.admin_key_file, password="")
    return clients


def load_catalog(options: Options) -> dict[str, object]:
    """Return the properties of pyiceberg's REST catalog."""
    # The writer has its own credentials for the store, so it asks the catalog for none.
    found: dict[str, object] = {"uri": options.catalog, "header.X-Iceberg-Access-Delegation": ""}
    if options.catalog_warehouse:
        found["warehouse"] = options.catalog_warehouse
    if options.catalog_ca_file is not None:
        found["ssl"] = {"cabundle": str(options.catalog_ca_file)}
    for path in filter(Path.exists, _list_catalog_files(options)):
        found[path.name] = path.read_text(encoding="utf-8-sig").strip()
    for given in options.catalog_property:
        name, _, value = given.partition("=")
        found[name] = value
    return found


def _list_catalog_files(options: Options) -> list[Path]:
    directory = options.catalog_credentials_dir
    return [] if directory is None else [Path(directory, name) for name in CATALOG_FILES]
