"""neo://CLUSTER@HOST:PORT,HOST:PORT?OPTION=VALUE&…, which the package zodburi resolves; neos://
with TLS, which needs the options ca, cert and key.

The options are those of `<NEOStorage>`, with underscores, and are written as there.
"""
import io
from functools import cache, partial
from urllib.parse import parse_qsl, unquote

import ZConfig

from ..cluster.addresses import parse_masters
from .config import boolean
from .Storage import Storage

SCHEMA = '''
<schema>
  <import package="ZODB"/>
  <import package="neo.client"/>
  <section type="NEOStorage" name="*" attribute="storage"/>
</schema>'''
NUMBERS = {'1': 'true', '0': 'false'}   # as URIs of other storages have them


def resolve(uri: str) -> tuple[partial[Storage], dict[str, str]]:
    """A function that opens the storage, and what is left of the options: they are for ZODB.DB.
    ValueError says what is wrong."""
    uri = uri.strip()
    place, _, query = uri.removeprefix('neos://').removeprefix('neo://').partition('?')
    name, at, masters = place.rstrip('/').rpartition('@')
    if not (name and at):
        raise ValueError('%r is not neo://CLUSTER@HOST:PORT' % uri)
    masters = _masters(masters)
    options, others, datatypes = {}, {}, _datatypes()
    for key, value in parse_qsl(query, keep_blank_values=True):
        ours = key.lower().replace('-', '_')            # as in a section, and as in Python
        if ours in datatypes:
            options[ours] = _convert(uri, key, datatypes[ours], value)
        else:
            others[key] = value
    return partial(Storage, masters, unquote(name), **options), others


def resolve_tls(uri: str) -> tuple[partial[Storage], dict[str, str]]:
    """The same for neos://."""
    storage, others = resolve(uri)
    if not all(storage.keywords.get(name) for name in ('ca', 'cert', 'key')):
        raise ValueError('%r requires the TLS files ca, cert and key' % uri)
    return storage, others


def _masters(text):
    """Colons, commas and brackets may be escaped, as other characters of a URI."""
    try:
        parse_masters(text)
    except ValueError:
        if unquote(text) == text:
            raise
        text = unquote(text)
        parse_masters(text)
    return text


def section():
    """`(key, what ZConfig knows of it)` of each line of `<NEOStorage>`."""
    return list(ZConfig.loadSchemaFile(io.StringIO(SCHEMA)).gettype('neostorage'))


@cache
def _datatypes():
    """What converts the text of each option."""
    return {info.attribute: info.datatype for _, info in section()
            if info.attribute not in ('master_nodes', 'name')}


def _convert(uri, key, datatype, value):
    try:
        return datatype(NUMBERS.get(value, value) if datatype is boolean else value)
    except ValueError as error:
        raise ValueError('%s in %r: %s' % (key, uri, error))
