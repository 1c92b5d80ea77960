"""Reviews the settings of a plan: what changes, what has no effect, and what would do harm."""
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ...cluster.addresses import is_loopback, parse_masters
from ...cluster.table.cluster_version import CURRENT, RELEASES
from ...cluster.table.partition_table import PartitionTable
from ...configuration import option_values
from ...configuration.advertising import address_of
from ...configuration.conf_syntax import UsageError, one_line
from ...configuration.options import OPTIONS
from ...protocol.types import NodeKind
from ...runtime.security.tls import Certificates
from ..bundles.config_files import ETC, SECTIONS, tls_paths
from ..bundles.layout import ADMIN, MASTER, Layout
from ..bundles.settings import INITIAL, initial_keys
from .data_location import location, why_not_move
from .restarts import Description, Reader, Values, values_of

SECRET = 'alert-command', 'smtp-user'   # some mail providers take a token as the user name
ALERTS = 'alert-command', 'alert-email', 'backup-max-age'
PATHS = {option.key for option in OPTIONS if option.convert is option_values.path} - {'database'}
SITE_FILE = re.compile(r'(?<![\w/])%s/[\w.@/-]+' % ETC)


def _shown(key: str, text: str | None) -> str:
    if text is None:
        return '(not set)'
    if key in SECRET:
        return '(secret)'
    if key == 'database':               # also if it is malformed, or its password contains @
        return ' '.join(re.sub(r'(?is)(?<=:).*(?=@)|(?<=password=).*', '***', text).split())
    return one_line(text)


class NodeSettings:
    """Compares a node's `options` with its `previous` values, which a new node does not have."""

    def __init__(self, service: str, options: Any, previous: Values | None) -> None:
        self._service = service
        self._section = '[%s]' % SECTIONS.get(service, service)
        self._options = options
        self._is_new = previous is None
        self._old = previous or {}
        self._new = values_of(options)
        self._changed = [key for key in sorted({*self._old, *self._new})
                         if self._old.get(key) != self._new.get(key)]
        self.moves = not self._is_new and location(self._old) != location(self._new)

    def _setting(self, key: str) -> str:
        return '%s %s = %s' % (self._section, key, _shown(key, self._new.get(key)))

    def _is_local(self, key: str) -> bool:
        return '/local.conf' in self._options.settings[key].source

    def losses(self) -> list[str]:
        return ['the alerts of %s would end' % key for key in ALERTS
                if self._old.get(key, 'none') != 'none' and self._new.get(key, 'none') == 'none']

    def differences(self) -> list[str]:
        if self._is_new:
            return []
        return ['%s %s changes from %s to %s%s' % (
            self._section, key, _shown(key, self._old.get(key)), _shown(key, self._new.get(key)),
            ', but only for a new cluster' if key in INITIAL and key != 'masters' else '')
            for key in self._changed]

    # -- refusals -------------------------------------------------------------------------------
    def check_files(self, read: Reader) -> None:
        """Refuse a change to a relative path, and a setting whose file will be missing."""
        for key in self._new.keys() & self._changed:
            path = Path(self._new[key]) if key in PATHS else None
            named = location(self._new) if key == 'database' else path
            if isinstance(named, Path) and not named.is_absolute() and not self._is_new:
                raise UsageError('%s %s is a relative path: write the full path. The files of the'
                                 ' site are in %s' % (self._section, key, ETC))
        for key, text in self._new.items():
            for name in SITE_FILE.findall(text):
                has_content = os.path.isfile(name) and os.path.getsize(name)
                # The arguments of a command may name files that are created later.
                is_needed = key in self._changed and text.startswith(name)
                is_unknown = is_needed and not os.path.exists(name)
                if (has_content or is_unknown) and not read(name):
                    raise UsageError('%s %s needs %s, which would be missing or empty: put that'
                                     ' file into neo-cluster/settings, or remove the setting'
                                     % (self._section, key, name))

    def check_data(self, is_running: bool, may_be_empty: bool, is_recorded: bool) -> None:
        """Unless the previous values are recorded, they may include a recent edit of local.conf."""
        new = location(self._new)
        key = 'state' if self._service == MASTER else 'database'
        is_local_file = isinstance(new, Path) and new.is_absolute() and self._is_local(key)
        is_doubtful = is_running and not is_recorded and is_local_file
        if not (self.moves or is_doubtful):
            return
        if why := why_not_move(location(self._old), new, is_running, may_be_empty):
            if 'adapter' in self._changed and key not in self._changed:
                key = 'adapter'
            raise UsageError(
                '%s would separate the node from its data: %s. Undo that change in the settings or'
                ' in local.conf, or first stop the node and move its data: see "Move a database" in'
                ' docs/install.md' % (self._setting(key), why))

    def check_reachable(self, layout: Layout, host: str, certificates: Certificates) -> None:
        """Refuse a change that would cut off a running node, at once or at its next start."""
        for key in self._changed:
            if why := self._why_cut_off(key, layout, host, certificates):
                raise UsageError('%s would cut the node off: %s. Correct the setting. If you mean'
                                 ' it, first stop the node' % (self._setting(key), why))

    def _why_cut_off(self, key: str, layout: Layout, host: str, certificates: Certificates
                     ) -> str | None:
        options = self._options
        if key == 'cluster' and options.cluster != layout.name:
            return 'the cluster is named ' + layout.name
        if key == 'masters':
            known = parse_masters(layout.addresses(MASTER))
            if key in self._old:
                known = [*known, *parse_masters(self._old[key])]
            if not {*known} & {*options.masters}:
                return 'the masters are ' + layout.addresses(MASTER)
        if key not in ('bind', 'advertise'):
            return None
        if is_loopback(options.bind[0]) and not is_loopback(host):
            return 'other machines cannot connect to a loopback address'
        address = address_of(options)
        if self._service == MASTER and address not in options.masters:
            return 'its address would not be in `masters`'
        if self._service == ADMIN and address[1] != layout.port_of(ADMIN):
            return 'the bundles expect it on port %d' % layout.port_of(ADMIN)
        if address[0] != host and options.cert == tls_paths(ETC, 'node')['cert']:
            return certificates.warning(address[0], NodeKind.STORAGE)
        return None

    # -- warnings -------------------------------------------------------------------------------
    def warnings(self, has_fixed_logfile: bool, services: Sequence[str] = ()) -> list[str]:
        found = [hint for hint in self._options.settings.hints
                 if not any('--section %s:' % name in hint for name in services)]
        found += ['not used: ' + text for text in self._options.settings.unused]
        if 'logfile' in self._new and has_fixed_logfile:
            found.append('%s has no effect: supervisor\'s neo.conf names the log file'
                         % self._setting('logfile'))
        if 'engine' in self._changed and not (self._is_new or self.moves):
            found.append('%s has no effect on existing tables: replace the storage by an empty one'
                         % self._setting('engine'))
        return found

    def ignored_by(self, cluster: Description, neo_conf: str) -> list[str]:
        """Return warnings about the operator's settings that the cluster has other values for."""
        table = PartitionTable.unpack(cluster.table)
        actual: dict[str, Any] = {
            'replicas': table.replicas, 'partitions': table.partitions,
            'placement': table.placement.name, 'cluster-version': RELEASES[table.version]}
        found = []
        for key in self._new:
            if key not in initial_keys(neo_conf) and not self._is_local(key):
                continue
            wanted = getattr(self._options, key.replace('-', '_'))
            if key in actual and wanted != actual[key]:
                found.append('%s applies only to a new cluster, and this one has %s: %s'
                             % (self._setting(key), actual[key], _remedy(key, wanted)))
            elif key == 'masters' and {*wanted} != {
                    node.address for node in cluster.nodes if node.kind == NodeKind.MASTER}:
                found.append('`masters` differs from the masters of the cluster. To change those,'
                             ' see "Add, move or remove a master" in docs/operations.md')
        return found


def _remedy(key: str, wanted: object) -> str:
    if key == 'replicas':
        return 'to change that, run `neoctl set replicas %s`, then `neoctl tweak`' % wanted
    if key == 'cluster-version' and wanted == CURRENT:
        return 'to change that, run `neoctl finalize`'
    return 'no command changes that, so remove the setting'
