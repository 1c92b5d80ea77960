"""The programs of a machine: one virtual environment for each release, and /opt/neo as a link to
the current one.  So a release is installed while another runs, and a switch is one rename."""
import os
import shutil
import sys
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ...disk import exists
from ..bundle import Bundle
from ..paths import CURRENT, RELEASES
from ..release import are_consecutive, check_step, is_previous, order
from ..system import call, link, must
from . import checks, environments
from .environments import DOWNLOAD_TIMEOUT, Environment, first_error

PREVIOUS = RELEASES + '/previous'       # a link to the release that ran before
LINKS = '/usr/local/bin'
COMPLETE = 'neo-complete'               # the last file that is written into an environment
SPACE = 400 << 20                       # bytes for an environment, with pip's temporary files
IS_FINALIZED = 'neo.setup.install.is_finalized'


def inspect(directory: str) -> Environment | None:
    return environments.inspect(directory + '/bin/python')


class Programs:
    """Chooses the `directory` of the environment that the server is to run: one that exists, or a
    new one.  Raises UsageError."""

    def __init__(self, bundle: Bundle, downgrade: bool, is_installed: bool) -> None:
        self._release = release = bundle.release
        self._extras = bundle.extras
        self._current = inspect(CURRENT)
        self._links: dict[str, str] = {}        # their targets before the switch
        if self._current and is_installed:
            check_step(self._current.version, release.version, downgrade)

        self.version = release.version
        self.directory = '%s/%s-%s' % (RELEASES, release.version, release.digest)
        found = self._older() if downgrade and is_installed else None
        found = found or self._built()
        if found:
            self.version = found.version
            self.directory = found.directory
            checks.check_python(found.directory + '/bin/python')
        else:
            checks.check_python(checks.system_python())
            checks.check_space(RELEASES, SPACE)
        self.is_built = found is not None
        self.is_current = self.is_built and self.directory == os.path.realpath(CURRENT)

    def _older(self) -> Environment | None:
        """Return the environment for a downgrade, unless the bundle itself is older."""
        current = self._current
        if current is None or order(current.version) > order(self._release.version):
            return None
        if current.digest != self._release.digest:
            return current              # it was downgraded before, or never upgraded
        previous = inspect(PREVIOUS)
        if previous and order(previous.version) > order(current.version):
            return current              # this older neoctl has downgraded it before
        # The link may date from before an upgrade by hand, and so skip a release.
        if previous is None or not are_consecutive(previous.version, current.version):
            raise UsageError('this machine has kept no release before NEO %s, so there is nothing'
                             ' to downgrade to' % current.version)
        return previous

    def _built(self) -> Environment | None:
        candidates = [self._current]
        if exists(Path(self.directory, COMPLETE)):
            candidates.append(inspect(self.directory))
        for found in candidates:
            if found and found.has(self._release, self._extras):
                return found
        return None

    def check_downgrade(self, state_file: str) -> None:
        if self.is_current or not is_previous(self.version):
            return
        if call(CURRENT + '/bin/python', '-I', '-m', IS_FINALIZED, state_file).stdout == 'True\n':
            raise UsageError('the cluster is finalized, and cannot be downgraded to NEO 2.9: run'
                             ' `neoctl deploy` without --downgrade')

    def build(self) -> None:
        """Create the environment.  That changes nothing for a running server."""
        _install_venv_module()
        remove_releases(RELEASES, kept=[CURRENT, PREVIOUS, sys.prefix])
        try:
            must(checks.system_python(), '-I', '-m', 'venv', '--clear', self.directory)
            environments.install(self.directory + '/bin/python', self._release, self._extras,
                                 pinned=True)
            must('sync', '--file-system', self.directory)
            Path(self.directory, COMPLETE).touch()
        except BaseException:
            shutil.rmtree(self.directory, ignore_errors=True)
            raise

    def switch(self) -> None:
        """Make the environment the current one.  The server must be stopped."""
        if self.is_current:
            return
        if os.path.isdir(CURRENT) and not os.path.islink(CURRENT):
            # tools/install has made it.  Its scripts work again whenever the link points to it.
            version = self._current.version if self._current else '0'
            moved = '%s/%s-%d' % (RELEASES, version, os.stat(CURRENT).st_ino)
            os.rename(CURRENT, moved)
            link(CURRENT, moved)
        self._links = {path: os.path.realpath(path) for path in (CURRENT, PREVIOUS)
                       if os.path.islink(path)}
        # This comes first: a downgrade must also work if the server then fails to start.
        replaced = self._links.get(CURRENT, self.directory)
        if replaced != self.directory:
            link(PREVIOUS, replaced)
        link(CURRENT, self.directory)
        os.makedirs(LINKS, exist_ok=True)
        for command in Path(CURRENT, 'bin').glob('neo*'):
            if not os.path.exists(Path(LINKS, command.name)):
                link(os.path.join(LINKS, command.name), str(command))

    def undo_switch(self) -> None:
        for path, target in self._links.items():
            link(path, target)
        if self._links and PREVIOUS not in self._links:
            Path(PREVIOUS).unlink(missing_ok=True)


def remove_releases(directory: str, kept: list[str]) -> None:
    used = {os.path.realpath(path) for path in kept}
    for path in Path(directory).glob('[0-9]*'):
        if os.path.realpath(path) not in used and exists(path / 'pyvenv.cfg'):
            shutil.rmtree(path)


def _install_venv_module() -> None:
    """On Debian and Ubuntu, virtual environments need a package of their own."""
    if not call(checks.system_python(), '-I', '-c', 'import ensurepip').returncode:
        return
    package = 'python%d.%d-venv' % sys.version_info[:2]
    if not shutil.which('apt-get'):
        raise UsageError('Python cannot create virtual environments: install ' + package)
    quiet = {**os.environ, 'DEBIAN_FRONTEND': 'noninteractive'}
    call('apt-get', '-qq', 'update', env=quiet, timeout=DOWNLOAD_TIMEOUT)
    done = call('apt-get', '-qq', 'install', '-y', '--no-install-recommends', '-o',
                'DPkg::Lock::Timeout=300', package, env=quiet, timeout=DOWNLOAD_TIMEOUT)
    if done.returncode:
        raise UsageError('cannot install %s (%s): install it, and repeat this command'
                         % (package, first_error(done.stdout)))
