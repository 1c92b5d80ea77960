"""`neoctl install` of the bundle for applications."""
import json
import os
import pwd
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any, Protocol

from ZODB.POSException import POSError
from ZODB.utils import z64

from ...cli.confirmation import Flags
from ...client.Storage import Storage
from ...configuration.conf_syntax import UsageError, one_line
from ...platforms import NEEDS_PYTHON
from .. import previous_release
from ..bundle import Bundle
from ..paths import CACHES, CLIENTS, SECRET
from ..system import Step, content_of, give_directory, ids, is_owner, read_json, take, write_file
from . import environments
from .comparison import NotCompared, last_tid_of, why_not_migrated
from .zope import ZopeConf, value_in

TIMEOUT = 20.0                  # seconds to connect to the cluster, or to Zope's database
HOW_TO_CHECK = ('stop the site, and run `neomigrate -s SOURCE -f neo-cluster/neoctl.conf`: it'
                ' compares the two, and copies what the cluster lacks (docs/migration.md)')
RECORD = 'application.json'     # the user and the interpreter of the last run
STORAGE_CONF = 'storage.conf'
MASTERS = re.compile(rb'(?im)^[ \t]*master_nodes[ \t]+[^\r\n]*')
OTHER_SITE = ('the applications of this machine use the cluster at %s, and the bundle is for'
              ' another one, at %s. To switch them to that, first remove %s')
OTHER_SECRET = ("the cluster accepts the installed secret, but not the bundle's. If you are"
                ' rotating it, first deploy the servers. Otherwise, the bundle is outdated, or for'
                ' another site')
MOVE_ZOPE = 'see "Move Zope to a newer Python" in the file UPGRADE'


class Options(Flags, Protocol):
    """What `neoctl install` was given."""
    python: str | None
    zope: str | None
    user: str | None
    timeout: float | None


def install(bundle: Bundle, options: Options) -> None:
    directory = '%s/%s' % (CLIENTS, bundle.cluster)
    previous_release.refuse_installed(directory)
    record = read_json(os.path.join(directory, RECORD))
    zope = ZopeConf(options.zope, directory + '/storage.conf') if options.zope else None
    user = _user(options.user, record.get('user'), zope)
    _check_same_user(user, record.get('user'), os.path.join(directory, SECRET))
    python = record.get('python')
    if options.python:
        python = os.path.abspath(options.python)
    if python:
        check_python(python)
    _check_same_site(bundle, directory, options.timeout or TIMEOUT)
    steps = _file_steps(bundle, directory, user, python)
    if python:
        steps += _package_steps(bundle, python)

    if zope and not zope.is_switched:
        _switch(zope, bundle, steps, user, python, options)
        return
    take(steps, options.dry_run)
    if not steps:
        print('this machine is up to date')
    if options.dry_run or not steps:
        return
    if not record:
        print('Not checked: whether the cluster has the data of an existing site. Before you switch'
              ' one from another database, %s' % HOW_TO_CHECK)
    if record or zope:
        print('Next, restart the application')
    else:
        print('Next, use %s/zope.conf in your zope.conf, or the URI in %s/uri. If the application'
              ' uses one of them already, only restart it' % (directory, directory))


def _check_same_site(bundle: Bundle, directory: str, timeout: float) -> None:
    """Most clusters have the same name, and a running application rereads the secret."""
    secret_file = os.path.join(directory, SECRET)
    conf = content_of(os.path.join(directory, STORAGE_CONF))
    present = _masters_in(conf or b'')
    if not present or content_of(secret_file) in (None, bundle.files[SECRET]):
        return
    wanted = _masters_in(bundle.files[STORAGE_CONF])
    with _secret_file(bundle) as new_file:
        if _accepts(present, bundle.cluster, new_file, timeout):
            return
    if set(present.split()).isdisjoint(wanted.split()):
        raise UsageError(OTHER_SITE % (present, wanted, directory))
    if _accepts(present, bundle.cluster, secret_file, timeout):
        raise UsageError(OTHER_SECRET)


def _accepts(masters: str, cluster: str, secret_file: str, timeout: float) -> bool:
    try:
        _connect(masters, cluster, secret_file, timeout).close()
    except POSError:
        return False
    return True


def _masters_in(storage_conf: bytes) -> str:
    return value_in('master_nodes', storage_conf.decode(errors='replace'), '') or ''


@contextmanager
def _secret_file(bundle: Bundle) -> Iterator[str]:
    """Yield a file with the bundle's secret, which may not be installed yet."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(bundle.files[SECRET])
        file.flush()
        yield file.name


def _file_steps(bundle: Bundle, directory: str, user: str, python: str | None) -> list[Step]:
    steps = []
    cache = '%s/%s' % (CACHES, bundle.cluster)
    if not is_owner(user, cache):
        steps.append(Step('give %s to the user %s' % (cache, user),
                          partial(give_directory, cache, user)))
    files = {**bundle.files, RECORD: json.dumps({'user': user, 'python': python}).encode()}
    # The operator may have added keys.  Of the bundle's, only the addresses ever change.
    present = content_of(os.path.join(directory, STORAGE_CONF))
    if present and MASTERS.search(present):
        line, = MASTERS.findall(files[STORAGE_CONF])
        files[STORAGE_CONF] = MASTERS.sub(lambda _: line, present)
    for name, content in files.items():
        path = os.path.join(directory, name)
        owner, mode = (user, 0o600) if name == SECRET else ('root', 0o644)
        if content_of(path) != content or not is_owner(owner, path):
            steps.append(Step('write ' + path,
                              partial(write_file, path, content, mode, ids(owner))))
    return steps


def _switch(zope: ZopeConf, bundle: Bundle, steps: list[Step], user: str, python: str | None,
            options: Options) -> None:
    """Take the steps, switch Zope, and say whether it may restart."""
    timeout = options.timeout or TIMEOUT
    masters = _masters_in(bundle.files[STORAGE_CONF])
    with _secret_file(bundle) as secret_file:
        connect = partial(_connect, masters, bundle.cluster, secret_file, timeout)
        _refuse_empty_cluster(zope, connect)
        switch = Step('switch %s to the cluster, and keep its present version as %s\n%s'
                      % (zope.path, zope.previous(), zope.difference()), zope.switch)
        take([*steps, switch], options.dry_run)
        for note in zope.notes():
            print('note: ' + note)
        if '/parts/' in zope.path:
            print('note: buildout overwrites this zope.conf: change buildout.cfg too, as'
                  ' docs/applications.md shows')
        # Only now does Zope's interpreter have NEO.
        has_data = report_comparison(zope, connect, partial(_last_tid, zope, user, python, timeout))
    if has_data and not options.dry_run:
        print('Next, restart Zope')
    if not python and not options.dry_run:
        print("NEO must be installed in Zope's own Python environment. " + NEEDS_PYTHON)


def check_python(python: str) -> None:
    """Refuse an application's interpreter that cannot run this release."""
    if os.path.isfile(python):
        if environments.is_too_old(python, **_owner_of(os.path.dirname(python))):
            raise UsageError('%s, and %s is older. Nothing was changed: %s'
                             % (NEEDS_PYTHON, python, MOVE_ZOPE))


def _package_steps(bundle: Bundle, python: str) -> list[Step]:
    """Return the step that installs NEO for an application's interpreter, if that is needed.  The
    dependencies that it has stay as they are: Zope pins its own."""
    release, extras = bundle.release, bundle.extras
    if not os.access(python, os.X_OK) or os.path.isdir(python):
        raise UsageError('%s is not a program: give the interpreter of the application with'
                         ' --python, such as /opt/zope/bin/python' % python)
    owner = _owner_of(os.path.dirname(python))

    def has_neo() -> bool:
        found = environments.inspect(python, **owner)
        return found is not None and found.has(release, extras)

    def install() -> None:
        if environments.has_eggs(python, **owner):
            environments.install_beside_eggs(python, release, extras, **owner)
        else:
            environments.install(python, release, extras, **owner)
        if not has_neo():       # pip keeps another build of the same version
            environments.install(python, release, (), '--force-reinstall', '--no-deps', **owner)
        if not has_neo():
            raise UsageError("%s does not import the bundle's NEO after its installation: remove"
                             ' the other `neo` package from its path' % python)

    if has_neo():
        return []
    return [Step('install NEO %s for %s' % (release.version, python), install)]


def _owner_of(directory: str) -> dict[str, Any]:
    """Return the arguments that run a subprocess as the owner of a directory: root must not run
    what another user can change, nor leave its files there."""
    found = os.stat(directory)
    if not found.st_uid:
        return {}
    homes = [entry.pw_dir for entry in pwd.getpwall() if entry.pw_uid == found.st_uid]
    return {'user': found.st_uid, 'group': found.st_gid, 'extra_groups': [],
            'env': {**os.environ, 'HOME': homes[0] if homes else '/'}}


def _check_same_user(user: str, previous: str | None, secret: str) -> None:
    if previous and is_owner(previous, secret) and not is_owner(user, secret):
        raise UsageError('the applications of the user %s would lose the secret and the blob'
                         ' cache: run this one as that user too, with --user %s. To hand both over,'
                         ' stop those applications, run `chown %s %s`, and repeat this command'
                         % (previous, previous, user, secret))


def _user(name: str | None, previous: str | None, zope: ZopeConf | None) -> str:
    if name is None and (zope is None or zope.is_switched or zope.user() == 'root'):
        name = previous
    if name is None:
        if zope is None:
            raise UsageError("say who may read the secret: give the application's user with"
                             ' --user, or its zope.conf with --zope')
        return zope.user()
    try:
        ids(name)
    except KeyError:
        raise UsageError('there is no user %s on this machine: give another with --user' % name)
    return name


def _connect(masters: str, cluster: str, secret_file: str, timeout: float) -> Storage:
    return Storage(masters, cluster, read_only=True, cache_size=0, wait_timeout=timeout,
                   secret_file=secret_file)


def _refuse_empty_cluster(zope: ZopeConf, connect: Callable[[], Storage]) -> None:
    """Refuse to give a site with data an empty database, into which it could no longer migrate."""
    present = zope.present_database()
    if present is None:
        return
    try:
        with closing(connect()) as storage:
            if storage.lastTransaction() != z64:
                return
    except POSError as error:
        raise UsageError('Zope has a database, %s, and the cluster cannot show whether it was'
                         ' migrated: %s' % (present, one_line(error)))
    raise UsageError('Zope has a database, %s, and the cluster is empty: copy it with'
                     ' `neomigrate -s SOURCE -f neo-cluster/neoctl.conf` first'
                     ' (docs/migration.md). To start with an empty site, use'
                     ' --user instead of --zope' % present)


def _last_tid(zope: ZopeConf, user: str, python: str | None, timeout: float) -> int:
    """Read the last tid of Zope's database as Zope would: as its user, with its interpreter."""
    entry = pwd.getpwnam(user)
    account: dict[str, Any] = {}
    if entry.pw_uid != os.geteuid():
        account = {'user': entry.pw_uid, 'group': entry.pw_gid,
                   'extra_groups': os.getgrouplist(user, entry.pw_gid),
                   'env': {**os.environ, 'HOME': entry.pw_dir}}
    elif python:
        account = _owner_of(os.path.dirname(python))
    return last_tid_of(zope, python or sys.executable, account, timeout)


def report_comparison(zope: ZopeConf, connect: Callable[[], Storage],
                      read_last_tid: Callable[[], int]) -> bool:
    """Print whether the cluster has Zope's data, and return whether that is known to be so."""
    database = zope.present_database()
    if database is None:
        print('Not checked: %s was not found, so it was not compared with the cluster. If the site'
              ' is new, restart Zope. Otherwise, %s' % (zope.database_file(), HOW_TO_CHECK))
        return False
    try:
        with closing(connect()) as storage:
            obstacle = why_not_migrated(storage, database, read_last_tid)
    except (NotCompared, POSError) as error:
        print('Not checked: %s was not compared with the cluster (%s). Before you restart Zope, %s'
              % (database, one_line(error), HOW_TO_CHECK))
        return False
    if obstacle:
        print('Do not restart Zope yet: %s. To keep all of its data, first stop Zope, and'
              ' finish the migration (docs/migration.md)' % obstacle)
        return False
    print('The cluster has the last transaction of %s' % database)
    return True
