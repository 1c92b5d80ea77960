"""Keeps a node from starting empty when a new host name gives its file another path."""
import glob
import os
import re
from argparse import Namespace
from collections.abc import Iterator

from ...configuration.conf_syntax import UsageError, hosts_in, sections_in
from ...configuration.option_sources import HOSTNAME, Setting
from ...configuration.option_values import choice
from ...configuration.options import DATABASE, MASTER, settings_of
from ...runtime.daemon.statefile import MAGIC
from ...storage import engine
from ...storage.engine.interface import EngineError

ANY = 'any-host-name'
HEADERS = b'SQLite format 3', MAGIC


def check(options: Namespace) -> None:
    """Raise UsageError if this node's database or state file is missing, and the one that it would
    have under another host name exists."""
    file, host = options.arguments.file, options.settings.host.text
    if file is not None and not os.path.isfile(file):       # a pipe can be read only once
        return
    own = _path(options, host)
    if own is not None and os.path.exists(own):
        return
    key = 'state' if options.daemon == MASTER else 'database'
    taken = {_path(options, host, section) for section in (sections_in(file) if file else ())}
    for other in [*(hosts_in(file) if file else ()), *_hosts_of_files(options)]:
        path = _path(options, other)
        if path is None or path in taken or not _has_data(path):
            continue
        if other == HOSTNAME:
            raise UsageError('%s exists, but %s now stands for %s: write $%s to keep that file'
                             % (path, HOSTNAME, host, HOSTNAME))
        raise UsageError(
            'this host is named %s and has no %s file, but %s is that of %s. If the host was'
            ' renamed, give --hostname %s or set NEO_HOSTNAME. To start empty, give the new path'
            ' with --%s once' % (host, key, path, other, other, key))


def _has_data(path: str) -> bool:
    if not os.path.isfile(path):
        return False
    try:
        with open(path, 'rb') as file:
            return file.read(64).startswith(HEADERS)
    except OSError:
        return False                    # it belongs to another user


def _path(options: Namespace, host: str, section: str | None = None) -> str | None:
    """Return the node's file on this host; None if it has none there, or does not run there."""
    given = options.arguments if section is None else Namespace(
        file=options.arguments.file, section=section)
    try:
        section, settings = settings_of(options.daemon, given, Setting(host, ''))
        texts = {key: setting.text for key, setting in settings.items()}
        if options.daemon == MASTER:
            return os.path.realpath(texts['state']) if 'state' in texts else None
        if 'database' not in texts:
            return os.path.realpath(
                DATABASE % (texts.get('cluster', options.cluster), texts.get('name', section)))
        adapter = settings.value('adapter', choice(*engine.ADAPTERS))
        if engine.adapter_of(adapter, texts['database']) != 'SQLite':
            return None                 # a database server never creates a database by itself
        from ...storage.engine.sqlite.sqlite_settings import parse
        return str(parse(texts['database'])[0])
    except (UsageError, EngineError):
        return None


def _hosts_of_files(options: Namespace) -> Iterator[str]:
    """Yield each host name under which the node's file would be one in the same directory.  A
    directory that is named after the host is missing, or was made on purpose."""
    directory, name = os.path.split(_path(options, ANY) or '')
    if ANY in name and ANY not in directory:
        pattern = re.escape(name).replace(re.escape(ANY), '(.+)', 1).replace(re.escape(ANY), r'\1')
        for other in sorted(glob.glob('*', root_dir=directory)):
            found = re.fullmatch(pattern, other)
            if found:
                yield found[1]
