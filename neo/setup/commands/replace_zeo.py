"""`neoctl replace-zeo`: the commands that move a site to a cluster on its own machine.

Each of them can be repeated, and so can the whole.  The site and ZEO's files are only read.
"""
import json
import os
import shlex
import subprocess
import sys
from argparse import ArgumentTypeError
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...cli.confirmation import UNCHANGED, Declined, confirmed, is_terminal
from ...cluster.durations import refuse_bare_m
from ...cluster.monitoring.summary import Data
from ...cluster.table.policies import CHOSEN, KEEP_HISTORY, POLICIES
from ...commands.base.arguments import argument, flag
from ...configuration.conf_syntax import UsageError
from ..paths import CLUSTER, IF_LOST, OUT, STORAGE_CONF, USER, is_within
from .base import SetupCommand

if TYPE_CHECKING:
    from ..variables import Variables
    from ..zeo_record import HeldSite, Record
    from ..zeo_site import Instances, ZeoServer

HOST = 'localhost'
HOMES = '/home', '/root', '/run/user'   # what systemd's ProtectHome hides from the admin node
FINISHED = """
The cluster has all data of {source}. Do not start ZEO again.
The backup may still be catching up. Do not rely on it until `neoctl print summary` shows it.
Automatic packs follow the setting keep-history, which is `{keep_history}`.
{out} has the cluster's secrets: keep it secret, and keep a copy.
Once Zope runs on NEO, continue with "After the move" in docs/replace-zeo.md.
"""
FOR_BUILDOUT = """\
Next, add this to {parts} in buildout.cfg, run buildout, and start Zope.
If a part already has a storage-wrapper, put its value in the place of %s.

storage-wrapper =
    %%import neo.setup
    <NEOInstance>
        %%include {included}
        %s
    </NEOInstance>"""
FOR_PIP = """\
Next, let Zope's service switch its zope.conf to NEO before each start, and start Zope.
That also lasts through a new run of cookiecutter, which overwrites zope.conf.
The service must run as the user {user}.
"""
FOR_SERVICE = """
With supervisor, put the program's present command in the place of COMMAND:

command = sh -c "{switch} && exec COMMAND"

With systemd, add this under [Service]:

ExecStartPre={switch}
"""
BY_HAND = """\
The user %s cannot switch zope.conf: %s.
So first run this, now and after each new zope.conf, or Zope will not start:

%s

"""
NO_TRIAL = """\
The switch of %s could not be tried: %s.
If Zope's service cannot replace that file, Zope will not start. Then write
`%%include %s` in place of its storage section, now and in each new zope.conf.

"""
CANNOT_SWITCH = ('the user %s cannot switch %s, so Zope would not start: %s. Correct that, and'
                 ' repeat this command')
WAY_ON = ('%s. If its service gives Zope something that this trial lacks, such as a variable that a'
          ' script sets, add --ignore-trial')
IGNORED = 'warning: the trial of Zope has failed, and is ignored: %s.\n\n'
NOT_FINISHED = ('Do not switch yet: ZEO is running, so the cluster lacks its next commits. Stop'
                ' Zope and ZEO, and repeat this command, which then copies only the rest. Do not'
                ' pack ZEO before that')
COPIED = ('note: an earlier run has copied and verified the data. History that a pack has removed'
          ' since then is not copied again')
IN_USE = ('the move was finished earlier, and the cluster has later commits, which %s lacks. Do not'
          ' empty the cluster if Zope has run on it: follow "Zope is back on ZEO" in'
          ' docs/way-back.md')
OTHER_SITE = ('the cluster %s holds %s, so it cannot take %s. Nothing was copied. For a second site'
              ' on this machine, create a directory BACKUP, run `neoserver --dir DIR -c second'
              ' --bind 127.0.0.1:10100 --backup BACKUP` as a service, and follow docs/migration.md')
NOT_SERVED = ('ZEO is running at %s, but has not opened %s. Give the file that it runs with in'
              ' --zeo-conf')
QUESTION = 'Does ZEO serve %s?'
OTHER_FILE = UNCHANGED + '. Give the file that ZEO runs with in --zeo-conf'
UNANSWERED = (UNCHANGED + '. A zeo.conf may be a leftover: name the one that ZEO runs with in'
              ' --zeo-conf, or add -y to copy %s')
OTHER_DIRECTORY = ('this machine already has the cluster %s, but %s has no site. With --dir, give'
                   ' the directory that the first run wrote. %s')
NOT_TRIED = ('note: %s has no script bin/interpreter with its eggs, so it was not checked whether'
             ' Zope can connect')
AS_ROOT = ("note: %s seems to start as root, and this command runs none of the site's programs as"
           ' root, so it was not checked whether Zope can connect')
UNWATCHED = ('note: monitoring cannot see %s, so it would not notice if Zope went back to that'
             ' file. To change that, %s')
MOUNTED = ('note: Zope may mount other databases. They stay outside the cluster and its backups,'
           ' and may refer to its objects, so packs keep unreferenced objects')


def _period(text: str) -> str:
    """Check the period before the move begins, since it is later set without a question."""
    try:
        POLICIES[KEEP_HISTORY].parse(text)
        refuse_bare_m(text)
    except ValueError as error:
        raise ArgumentTypeError(str(error))
    return text


class ReplaceZeo(SetupCommand):
    name = 'replace-zeo'
    help = ('move a Zope site from ZEO to a new cluster on this machine, with a continuous backup'
            ' and automatic packs')
    details = """Run it as root. It runs `init`, `install` and `neomigrate`, and shows each command.
        It changes neither the site nor ZEO's files. While ZEO is running, it copies what is
        there, and exits with 1: repeat it once ZEO is stopped.

        Without buildout, it looks for `etc/zope.conf` and `zeo.conf` down to two levels below the
        directory. A site without ZEO is moved too. It names ZEO's file with its last commit, and
        asks on a terminal, unless `--zeo-conf` is given. Without a terminal, it continues only with
        the ZEO part of a buildout.

        For another name, port or data directory, or a backup in a bucket, first run `init` for
        `localhost` yourself."""

    site: Path = argument(metavar='DIRECTORY', type=Path,
                          help="the site's directory, installed with buildout or with pip")
    backup: str = argument('--backup', metavar='DIR', required=True,
                           help='back up continuously into this directory')
    zeo_conf: Path | None = argument(
        '--zeo-conf', metavar='FILE', type=Path,
        help="the configuration that ZEO runs with (default: the only one in the site's directory)")
    keep_history: str | None = argument(
        '--keep-history', metavar='DURATION|all', type=_period,
        help='keep at least this much history (default: what was given or set earlier, or 7d)')
    user: str | None = argument(
        '--user', metavar='NAME',
        help='the user that runs Zope (default: the owner of its var directory)')
    python: str | None = argument(
        '--python', metavar='FILE',
        help="Zope's interpreter (default: that of buildout's scripts, or of the site's `.venv`)")
    lost_blobs: bool = flag('--lost-blobs',
                            help='copy objects whose blob file is missing (default: copy nothing)')
    future: bool = flag('--future', help='copy transactions that are more than a year ahead of the'
                        ' clock, or have oids above 2^40 (default: copy nothing)')
    ignores_trial: bool = flag(
        '--ignore-trial', help='continue although a trial as Zope fails to connect, or to switch'
        ' zope.conf (default: stop)')
    is_sure: bool = flag('-y', '--yes', help='copy the found file without asking')
    directory: Path = argument(
        '--dir', metavar='DIR', type=Path, default=OUT,
        help="directory for the cluster's variables and secrets (default: ./%s)" % OUT)

    def check(self) -> None:
        self.require_linux()
        if os.geteuid():
            raise UsageError('this command changes services, and writes to /etc: run it as root')

    def act(self) -> None:
        from .. import old_database, zeo_file, zeo_record, zeo_site
        from ..install.application import check_python
        from ..install.services import own_service
        from ..site import bundle_path, read_variables
        out = self.directory
        existing = self._existing()
        name = existing.cluster if existing else CLUSTER
        included = STORAGE_CONF % name
        server, zopes = zeo_site.find(self.site, included, self.user, self.python, self.zeo_conf)
        check_python(zopes.python)
        own_service()                   # it refuses a machine without a service manager
        site = zeo_record.HeldSite(str(self.site.absolute()), server.data_fs)
        _refuse_other_site(out, name, site)
        self._check_backup(existing)
        if server.address and zeo_file.serves_another_file(server.address, server.data_fs):
            raise UsageError(NOT_SERVED % (server.address, server.data_fs))
        self._confirm(server, zopes)

        if existing is None:
            _step('neoctl', 'init', HOST, '--backup', self.backup, '--dir', out, is_quiet=True)
        elif not existing.backup:
            _step('neoctl', 'init', '--backup', self.backup, '--dir', out, is_quiet=True)
        variables = read_variables(out)
        record = zeo_record.read(zeo_record.DIRECTORY)
        if self.keep_history is not None:
            record.keep_history = self.keep_history
            record.save(zeo_record.DIRECTORY)
        _step('neoctl', 'install', bundle_path(out, variables.hosts[0]), '--restart', is_quiet=True)
        _refuse_other_site(out, name, site)     # the cluster may have been stopped until now
        _step('neoctl', 'install', bundle_path(out, None), '--user', zopes.user,
              '--python', zopes.python, is_quiet=True)
        self._try(partial(_try_loading, zopes, included))   # the connection repeats its warning
        by_hand = self._try(partial(_try_switches, zopes, name, included))
        source = ['-s', server.data_fs]
        if server.blob_dir:
            source += ['--blob-dir', server.blob_dir]
        if self.lost_blobs:
            source.append('--lost-blobs')
        if self.future:
            source.append('--future')
        copy = partial(_copy, out, zeo_record.DIRECTORY, record, server.data_fs, source)
        is_final = zeo_file.is_stopped_during(server.data_fs, copy)
        site.save(zeo_record.DIRECTORY)
        if is_final:
            record.save(zeo_record.DIRECTORY)
            _watch(record, Path(variables.directory))
            Path(server.data_fs + old_database.RETURNED).unlink(missing_ok=True)    # a second move
        # Not earlier: a cluster with an interrupted copy refuses applications.  The early run tries
        # too, so that a problem shows while the site is still up.
        warning = self._try(partial(_try_connections, zopes, included))
        if not is_final:
            raise UsageError(NOT_FINISHED)

        if zopes.may_mount:
            print(MOUNTED, flush=True)
        _set_policies(out, record, zeo_site.policies(server, zopes), self.keep_history is not None)
        record.save(zeo_record.DIRECTORY)
        keep_history = _ask(out, 'summary')['policies'][KEEP_HISTORY]['value']
        print(FINISHED.format(source=server.data_fs, out=out, keep_history=keep_history)
              + warning + by_hand + next_step(zopes, name, included))

    def _existing(self) -> 'Variables | None':
        """Return the variables of the cluster that an earlier run or the operator has prepared."""
        from ..install.machine import installed_variables
        from ..site import has_site, read_variables
        installed = installed_variables()
        if not has_site(self.directory):
            if installed:
                raise UsageError(OTHER_DIRECTORY
                                 % (installed.cluster, self.directory.absolute(), IF_LOST))
            return None
        variables = read_variables(self.directory)
        if len(variables.hosts) > 1:
            raise UsageError('%s has a cluster of several machines: follow docs/migration.md, or'
                             ' give another directory with --dir' % self.directory)
        return variables

    def _check_backup(self, existing: 'Variables | None') -> None:
        if existing and existing.backup:
            place = existing.backup.removesuffix('/' + existing.cluster)
            if place != self.backup.rstrip('/'):
                raise UsageError(
                    '%s has a cluster that backs up into %s: give that with --backup, or first'
                    ' change it with `neoctl init --backup DIR --dir %s`'
                    % (self.directory, place, shlex.quote(str(self.directory))))
        elif '://' in self.backup:
            raise UsageError('--backup: give a directory. A bucket needs a key and credentials'
                             ' first: see "A bucket for an installation" in docs/backups.md')

    def _confirm(self, server: 'ZeoServer', zopes: 'Instances') -> None:
        """Show what was found.  Raise Declined unless the file is known to be ZEO's."""
        from ..zeo_file import described
        file = described(server.data_fs)
        print("The site's database is %s. Zope runs as %s, with %s"
              % (file, zopes.user, zopes.python), flush=True)
        if self.is_sure or self.zeo_conf or not server.address:
            return
        if is_terminal():
            if not confirmed(QUESTION % server.data_fs):
                raise Declined(OTHER_FILE)
        elif not zopes.has_buildout:    # buildout writes the files of ZEO and Zope together
            raise Declined(UNANSWERED % server.data_fs)

    def _try(self, trial: Callable[[], str | None]) -> str:
        """Return what the operator must know before the switch, or raise UsageError."""
        try:
            return trial() or ''
        except UsageError as error:
            if not self.ignores_trial:
                raise UsageError(WAY_ON % error) from None
            # The rest of the message is the advice that the operator has declined.
            return IGNORED % str(error).partition('. Correct that')[0]


def _try_loading(zopes: 'Instances', included: str) -> None:
    """Like `_try_connections`, without what needs the cluster."""
    from .. import zope_trial
    account = zope_trial.Account(zopes.user)
    if not account.is_root:
        for zope in zopes.each:
            zope_trial.connect(account, zopes.python, zope.with_eggs, included, zope_trial.LOAD)


def _try_connections(zopes: 'Instances', included: str) -> None:
    """Raise UsageError if Zope could not connect."""
    from .. import zope_trial
    account = zope_trial.Account(zopes.user)
    for zope in zopes.each:
        if account.is_root:
            print(AS_ROOT % zope.name, flush=True)
        elif not zope_trial.connect(account, zopes.python, zope.with_eggs, included):
            print(NOT_TRIED % zope.name, flush=True)


def _try_switches(zopes: 'Instances', cluster: str, included: str) -> str:
    """Raise UsageError if a zope.conf could not be switched.  Return the steps that its service
    cannot take by itself."""
    from .. import zope_trial
    if zopes.has_buildout:
        return ''
    steps = ''
    service = zope_trial.Account(zopes.user), zopes.python
    for zope in zopes.each:
        try:
            obstacle = zope_trial.why_not_switched(zope.name, cluster, service)
            if obstacle is None:
                continue
            words = zope_trial.switch_by_hand(zope.name, cluster, service)
        except OSError as error:
            # Over NFS, Zope's user may write where root cannot.  Elsewhere, an edit is enough.
            steps += NO_TRIAL % (zope.name, error.strerror, included)
            continue
        if words is None:
            raise UsageError(CANNOT_SWITCH % (zopes.user, zope.name, obstacle))
        steps += BY_HAND % (zopes.user, obstacle, shlex.join(words))
    return steps


def next_step(zopes: 'Instances', cluster: str, included: str) -> str:
    from ..zope_trial import switch_command
    if zopes.has_buildout:
        parts = ' and '.join(['[%s]' % part for part in zopes.names])
        return FOR_BUILDOUT.format(parts=parts, included=included)
    text = FOR_PIP.format(user=zopes.user)
    for zope in zopes.each:
        words = switch_command(zopes.python, zope.name, cluster)
        text += FOR_SERVICE.format(switch=shlex.join(words))
    return text.rstrip()


def _refuse_other_site(out: Path, cluster: str, site: 'HeldSite') -> None:
    """Raise UsageError if the cluster has another site's data.  A site may have moved its file."""
    from .. import zeo_file, zeo_record
    from ..old_database import RETURNED
    held = zeo_record.held_site(zeo_record.DIRECTORY)
    if held is None or os.path.realpath(held.data_fs) == os.path.realpath(site.data_fs):
        return
    if held.directory == site.directory or os.path.exists(site.data_fs + RETURNED):
        return                          # the copy compares the two
    answer = subprocess.run(_command('neoctl', _question(out, 'ids')), capture_output=True)
    if answer.returncode:
        return
    last_tid = int(json.loads(answer.stdout)['last_tid'] or '0', 16)
    if not last_tid:
        return
    # A site that began as a copy of the other one has its commits too.
    is_finished = zeo_record.read(zeo_record.DIRECTORY).copied is not None
    has_twin = is_finished and os.path.exists(held.data_fs)
    if zeo_file.has_tid(site.data_fs, last_tid) and not has_twin:
        return
    holds = 'the site %s, with the data of %s' % held
    raise UsageError(OTHER_SITE % (cluster, holds, site.data_fs))


def _copy(out: Path, records: Path, record: 'Record', data_fs: str, source: list[str]) -> None:
    """Leave a finished copy alone: after the first pack, `neomigrate` could not compare it.
    A copy with `--lost-blobs` is not final, since the files may have been restored."""
    from ..old_database import RETURNED

    def state() -> list[object]:
        file, ids = os.stat(data_fs), _ask(out, 'ids')
        return [*source, file.st_size, file.st_mtime_ns, ids['cluster_id'], ids['last_tid']]
    if record.copied == state() and '--lost-blobs' not in source:
        print(COPIED, flush=True)
        return
    earlier = record.copied
    is_in_use = earlier is not None and _has_later_commits(earlier, _ask(out, 'ids'))
    record.copied = None
    record.save(records)
    try:
        _step('neomigrate', '--quick', *source, '-f', out / 'neoctl.conf')
    except UsageError:
        if not is_in_use or os.path.exists(data_fs + RETURNED):
            raise
        record.copied = earlier
        record.save(records)
        raise UsageError(IN_USE % data_fs) from None
    record.copied = state()             # it is saved only if ZEO has stayed stopped


def _has_later_commits(copied: list[object], ids: Data) -> bool:
    *_, cluster_id, last_tid = map(str, copied)
    return cluster_id == ids['cluster_id'] and int(last_tid, 16) < int(ids['last_tid'], 16)


def _watch(record: 'Record', volume: Path) -> None:
    """Have the admin node watch ZEO's file, and say whether it can."""
    from ..install.services import Systemd, own_service
    from ..system import call, ids
    path = record.start_watch(volume)
    if path is None:
        return
    user, group = ids(USER)
    remedies = []
    if call('test', '-e', path, user=user, group=group,
            extra_groups=os.getgrouplist(USER, group)).returncode:
        remedies.append('run `setfacl -m u:%s:x DIR` for each directory above it that is closed to'
                        ' other users' % USER)
    is_hidden = is_within(path, HOMES) or is_within(os.path.realpath(path), HOMES)
    if is_hidden and isinstance(own_service(), Systemd):
        remedies.append('set ProtectHome=read-only under [Service] with `systemctl edit neoserver`,'
                        ' and restart that service')
    if remedies:
        print(UNWATCHED % (path, '. Also '.join(remedies)), flush=True)
    else:
        print('Monitoring warns if %s gets new commits' % path, flush=True)


def _set_policies(out: Path, record: 'Record', defaults: dict[str, str], is_given: bool) -> None:
    cluster_id = _ask(out, 'ids')['cluster_id']
    if record.has_periods == cluster_id:
        defaults = {}                   # whatever differs from them now is the operator's choice
    policies = _ask(out, 'summary')['policies']
    for name, value in settings_to_make(policies, defaults, record.keep_history, is_given).items():
        _step('neoctl', '-f', out / 'neoctl.conf', 'set', name, value, '-y', is_quiet=True)
    record.keep_history = None
    record.has_periods = cluster_id


def settings_to_make(policies: dict[str, Data], defaults: dict[str, str], keep_history: str | None,
                     is_given: bool) -> dict[str, str]:
    """Leave the values that the operator has chosen: a shorter period would remove history.

    `policies` are those of the summary.  `keep_history` is the option of this run if `is_given`,
    and otherwise that of an earlier one, which may be older than a `set keep-history all`.
    """
    chosen = {name for name, policy in policies.items()
              if policy['seconds'] is not None or CHOSEN in policy['figures']}
    settings = {name: value for name, value in defaults.items() if name not in chosen}
    if keep_history is None:
        return settings
    wanted = POLICIES[KEEP_HISTORY].parse(keep_history)
    present = policies[KEEP_HISTORY]['seconds']
    if present is None:
        applies = is_given or KEEP_HISTORY not in chosen
    else:
        applies = wanted is None or wanted >= present
    if applies:
        settings[KEEP_HISTORY] = keep_history
    return settings


def _ask(out: Path, what: str) -> Any:
    return json.loads(_run('neoctl', _question(out, what), is_quiet=True))


def _question(out: Path, what: str) -> list[str]:
    return ['-f', str(out / 'neoctl.conf'), '--json', 'print', what]


def _step(program: str, *arguments: object, is_quiet: bool = False) -> None:
    words = list(map(str, arguments))
    print('+ ' + shlex.join([program, *words]), flush=True)
    _run(program, words, is_quiet)


def _command(program: str, words: list[str]) -> list[str]:
    return [sys.executable, '-I', '-m', 'neo.scripts.' + program, *words]


def _run(program: str, words: list[str], is_quiet: bool) -> str:
    """Run one of NEO's programs.  The output of a quiet one is returned, and only its notes are
    shown: its next steps are ours."""
    done = subprocess.run(_command(program, words), text=True,
                          stdout=subprocess.PIPE if is_quiet else None)
    output = done.stdout or ''
    for line in output.splitlines():
        if done.returncode or line.startswith(('note: ', 'warning: ')):
            print(line, flush=True)
    if done.returncode:
        raise UsageError('the move is not finished, so do not switch Zope yet. Correct the problem'
                         ' above, and repeat this command')
    return output
