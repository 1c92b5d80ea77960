"""Runs commands as root on the machines of a site."""
import re
import shlex
import subprocess
from pathlib import Path

from ..cli.confirmation import is_terminal
from ..cluster.formatting import printable
from ..configuration.conf_syntax import UsageError
from .system import addresses_of, is_local, last_line

# A machine that falls silent is given up after a minute.
OPTIONS = 'ConnectTimeout=20', 'ServerAliveInterval=15', 'ServerAliveCountMax=4'
AS_ROOT = '[ "$(id -u)" = 0 ] && sudo= || sudo="sudo -n"; exec $sudo sh -c %s'


def run(host: str, script: str, stdin: Path = Path('/dev/null'),
        accepted: tuple[int, ...] = (0,)) -> int:
    """Show the output of a shell script, and return its exit status if that is `accepted`.
    Otherwise raise UsageError."""
    command = ['sh', '-c', AS_ROOT % shlex.quote('exec 2>&1; ' + script)]
    if not _is_here(host):
        options = OPTIONS if is_terminal() else (*OPTIONS, 'BatchMode=yes')
        command = ['ssh', '-T', *['-o' + option for option in options], '--', host,
                   shlex.join(command)]
    with open(stdin, 'rb') as source:
        try:
            process = subprocess.Popen(command, stdin=source, stdout=subprocess.PIPE,
                                       stderr=subprocess.PIPE, text=True, errors='replace')
        except FileNotFoundError:
            raise UsageError('there is no ssh on this machine: run `apt install openssh-client`')
    assert process.stdout and process.stderr
    has_spoken = False
    for line in process.stdout:
        print(printable('%s: %s' % (host, line.rstrip())), flush=True)
        has_spoken = True
    errors = process.stderr.read()
    status = process.wait()
    if status in accepted:
        return status
    if has_spoken and status == 1:
        raise UsageError('stopped at %s: correct the problem above, and repeat this command' % host)
    raise UsageError('%s: %s' % (host, explain(host, errors)))


def _is_here(host: str) -> bool:
    try:
        return any(map(is_local, addresses_of(host)))
    except UsageError:                  # ssh may know the name
        return False


def explain(host: str, errors: str) -> str:
    """Turn what ssh or sudo has written to stderr into one line."""
    errors = re.sub(r'(?m)^sudo: unable to resolve host .*', '', errors)        # sudo continues
    last = last_line(errors) or 'the connection was closed'
    if 'HOST IDENTIFICATION HAS CHANGED' in errors:
        known = re.search(r'Host key for (\S+) has changed', errors)
        return ('its SSH host key has changed. If the machine was replaced, run `ssh-keygen -R %s`,'
                ' and repeat this command' % shlex.quote(known[1] if known else host))
    if 'Host key verification failed' in errors:
        return 'its SSH host key is not known: run `ssh %s true`, and check the fingerprint' % host
    if re.search(r'sudo: |sudoers', errors):
        return ('the SSH user is not root, and cannot use sudo without a password (%s): allow that,'
                ' or set `User root` in ~/.ssh/config' % last)
    if last.startswith('ssh: '):
        return ('cannot connect (%s). To deploy without it, name the others: `neoctl deploy'
                ' HOST…`. Without SSH, see docs/install.md, "Copy bundles by hand"'
                % last.removeprefix('ssh: '))
    if 'Permission denied (' in last:
        return 'SSH refuses the login (%s): make `ssh %s true` work' % (last, host)
    return last
