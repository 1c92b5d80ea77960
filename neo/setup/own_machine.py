"""Which host of a cluster the operator's own machine is."""
from typing import Any

from ..cluster.addresses import is_loopback
from .bundles.config_files import ETC
from .bundles.layout import Layout
from .changes import read_json

RECORD = ETC + '/installed.json'


def own_record() -> dict[str, Any]:
    """Return what was installed here, or {} if that is nothing, or only root may know it."""
    try:
        return read_json(RECORD)
    except PermissionError:
        return {}


def installed_as(layout: Layout, record: dict[str, Any]) -> str | None:
    """Return the name under which the machine with this record runs this cluster, if it does."""
    host: str | None = record['host'] if record.get('id') == layout.id else None
    return host


def own_host(layout: Layout, record: dict[str, Any]) -> str | None:
    """The same, but return the name that a rename is about to give it."""
    host = installed_as(layout, record)
    return layout.founders[0] if host and is_loopback(host) and layout.founders else host
