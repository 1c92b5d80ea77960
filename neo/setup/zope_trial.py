"""Tries what Zope will do at its first start on NEO: as its user, and with its interpreter.

Zope's environment may have an earlier release of NEO, so the trials use nothing new of it.
"""
import grp
import os
import pwd
from pathlib import Path
from subprocess import CompletedProcess
from typing import NamedTuple

from ..configuration.conf_syntax import UsageError, one_line
from .install.services import call

SWITCH = 'neo.scripts.setup.switch_zope'
TRIAL = '.neo-trial'                    # the name of the zope.conf that is switched for a test
TIMEOUT = 120.0                         # seconds
CONNECT = '''
import sys, ZODB.config
storage = ZODB.config.storageFromString('%include ' + sys.argv[1])
storage.lastTransaction()
storage.close()
'''
CANNOT_CONNECT = ('the user %s cannot connect to the cluster with %s, so do not switch Zope yet:'
                  ' %s. Correct that, or give the right ones with --user and --python, and repeat'
                  ' this command')


class Account(NamedTuple):
    user: str
    groups: tuple[str, ...] = ()        # as in a Service

    def run(self, *command: str) -> 'CompletedProcess[str]':
        """Run a command as a service manager would, without the variables of root's shell."""
        try:
            entry = pwd.getpwnam(self.user)
            main, *more = self.groups or ['']
            group = _group_id(main) if main else entry.pw_gid
            groups = os.getgrouplist(self.user, group) + list(map(_group_id, more))
            return call(*command, timeout=TIMEOUT, user=entry.pw_uid, group=group,
                        extra_groups=groups, env={'HOME': entry.pw_dir, 'PATH': os.defpath})
        except (OSError, KeyError) as error:
            return CompletedProcess(command, 1, str(error))


def _group_id(name: str) -> int:
    return int(name) if name.isdecimal() else grp.getgrnam(name).gr_gid


def connect(account: Account, python: str, with_eggs: Path | None, included: str) -> bool:
    """Raise UsageError if Zope could not connect.  Return False if that could not be tried.

    `with_eggs` is the script of a buildout that gives its eggs to the interpreter.
    """
    command = [python, '-B']
    if with_eggs and 'No module named' in account.run(*command, '-c', 'import ZODB').stdout:
        if not with_eggs.is_file():
            return False
        command.append(str(with_eggs))
    done = account.run(*command, '-c', CONNECT, included)
    if done.returncode:
        raise UsageError(CANNOT_CONNECT % (account.user, python, _reason(done)))
    return True


def why_not_switched(account: Account, python: str, conf: str, cluster: str) -> str | None:
    """Return why this user could not switch the zope.conf, or None.  That stays as it is."""
    original = Path(conf).resolve()
    trial = original.with_name(TRIAL)
    _remove_trial(original.parent)      # that of an interrupted run
    try:
        # Unlike a copy, a link has the same owner, group and ACL.  The switch replaces the link.
        os.link(original, trial)
        done = account.run(python, '-B', '-m', SWITCH, str(trial), cluster)
    except OSError as error:
        return 'cannot write in %s: %s' % (original.parent, error.strerror)
    finally:
        _remove_trial(original.parent)
    if done.returncode:
        return _reason(done).replace(TRIAL, original.name).removeprefix('switch_zope: ')
    return None


def _remove_trial(directory: Path) -> None:
    for path in directory.glob('*%s*' % TRIAL):
        path.unlink()


def _reason(done: 'CompletedProcess[str]') -> str:
    """The last line of a traceback has the error."""
    return one_line(done.stdout.strip().rpartition('\n')[2]).rstrip('.')
