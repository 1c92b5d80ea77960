"""`neoctl deploy`: runs `install` on the machines of a site, one at a time."""
import json
import os
import secrets
import shlex
from dataclasses import asdict
from pathlib import Path

from ..commands.base.locking import locked
from ..configuration.conf_syntax import UsageError
from ..platforms import GET_PYTHON, NEEDS_PYTHON, OLDEST_PYTHON
from . import site, ssh
from .bundle import WHEEL
from .install.machine import Request
from .remote import BACKUP, CHECK, INSTALL, NEED_NOT_WAIT, STATUS, WAIT

NO_PYTHON = '%s, and this machine has none: %s' % (NEEDS_PYTHON, GET_PYTHON)
# Its input is the bundle.  /run is in memory, so this works on a full disk too.
# The system's Python and UPGRADE's come first: the user neo cannot run one that is under /root.
SCRIPT = '''\
set -e
scratch=$(mktemp -d /run/neoctl-XXXXXX)
trap 'rm -r "$scratch"' EXIT
cd "$scratch"
cat > bundle.tar
tar -xmf bundle.tar {wheel}
for python in /usr/bin/python3 /usr/local/bin/python3.13 python3.14 python3.13 python3 python3.15
do
    if $python -c "import sys; sys.exit(sys.version_info < {oldest})" 2>/dev/null; then
        PYTHONPATH=$scratch/{wheel} $python -X utf8 -BPsu -m neo.setup.remote bundle.tar {arguments}
        exit
    fi
done
echo {no_python}
exit 1
'''
ABSENT = 4                      # an exit status that neither ssh nor sudo has
NOT_SHARED = ('%s and %s do not share %s, but each server must be able to write the backup. Mount'
              ' one directory there on all machines, as over NFS, or choose a bucket with `neoctl'
              ' init --backup s3://BUCKET/PREFIX`')


def deploy(directory: Path, named: list[str], request: Request) -> None:
    site.read_variables(directory)      # it explains a missing directory
    site.check_credentials(directory)
    with locked(str(directory), 'another `neoctl deploy` is using %s' % directory):
        Deployment(directory, named, request).run()


class Deployment:

    def __init__(self, directory: Path, named: list[str], request: Request) -> None:
        self._directory = directory
        self._request = request
        self._variables = site.write_bundles(directory)
        known = self._variables.hosts
        if unknown := set(named) - set(known):
            raise UsageError('%s is not one of the hosts, %s' % (min(unknown), ' '.join(known)))
        self._hosts = [host for host in known if host in named or not named]

    def run(self) -> None:
        serving = [host for host in self._hosts if self._ask(host, CHECK) != NEED_NOT_WAIT]
        self._check_shared_backup()
        # Nothing waits between these, because a new cluster forms only once all its servers run.
        for host in self._hosts:
            if host not in serving:
                self._install(host)
        for host in serving:
            self._await([other for other in self._hosts if other != host])
            self._install(host)
        if self._request.dry_run:
            return
        self._await(self._hosts)
        if self._variables.backup:
            for host in self._hosts:
                self._ask(host, BACKUP)
        self._ask(self._hosts[0], STATUS)

    def _install(self, host: str) -> None:
        self._ask(host, INSTALL)
        if not self._request.dry_run:
            site.note_used_backup(self._directory, self._variables)

    def _await(self, hosts: list[str]) -> None:
        if not self._request.dry_run:
            for host in hosts:
                self._ask(host, WAIT)

    def _ask(self, host: str, job: str) -> int:
        arguments = shlex.join([job, json.dumps(asdict(self._request))])
        script = SCRIPT.format(wheel=WHEEL, oldest=OLDEST_PYTHON, arguments=arguments,
                               no_python=shlex.quote(NO_PYTHON))
        return ssh.run(host, script, site.bundle_path(self._directory, host),
                       accepted=(0, NEED_NOT_WAIT))

    def _check_shared_backup(self) -> None:
        """Create a file on one machine, and look for it on the others."""
        first, *others = self._hosts
        place = self._variables.backup_directory
        if not (place and others):
            return
        shared = os.path.dirname(place)
        name = '.neo-probe-' + secrets.token_hex(8)
        # The mount point is the backup's own directory, or one above it.
        enter = 'cd %s 2>/dev/null || cd %s 2>/dev/null || exit %d; ' % (
            shlex.quote(place), shlex.quote(shared), ABSENT)
        if ssh.run(first, enter + 'touch ' + name, accepted=(0, ABSENT)):
            raise UsageError(NOT_SHARED % (first, others[0], shared))
        try:
            for host in others:
                look = '[ -e %s ] || exit %d' % (name, ABSENT)
                if ssh.run(host, enter + look, accepted=(0, ABSENT)):
                    raise UsageError(NOT_SHARED % (first, host, shared))
        finally:
            ssh.run(first, enter + 'rm ' + name)
