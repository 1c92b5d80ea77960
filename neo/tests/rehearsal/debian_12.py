"""A site on Debian 12, whose Python runs only the previous release, and its move to a newer one."""
import json
import shutil
import tempfile
from pathlib import Path

from ..releases import PREVIOUS_RELEASE
from . import cache, plone
from .cache import Failure, cached, call
from .lab import Lab
from .machine import Machine
from .steps import HOSTS, Site

SUITE, PYTHON_VERSION = 'bookworm', '3.11'
NEWER_PYTHON = 'UPGRADE', 'Get a newer Python'
MOVE_OF_ZOPE = 'Move Zope to a newer Python'
UPGRADE_OF_ZOPE = 'upgrades', 'Upgrade the backends', 2
CHANNELS = '/srv/channels'
INDEXED = 'name', 'version', 'build', 'build_number', 'depends', 'noarch', 'sha256', 'size'
# That Python may fail if two threads build syntax trees at once, as for templates (gh-106905).
COMPILE_ALONE = '''
cd /opt/zope/lib/python%s/site-packages
echo import compile_alone > compile_alone.pth
cat > compile_alone.py <<END
import builtins, threading

def compile_alone(*args, compile=compile, lock=threading.RLock(), **options):
    with lock:
        return compile(*args, **options)

builtins.compile = compile_alone
END
''' % PYTHON_VERSION
NEW_ENVIRONMENT = '''
mv /opt/zope /opt/zope-old
python%s -m venv --without-pip /opt/zope
cp /opt/zope-old/bin/runwsgi /opt/zope/bin/
''' % cache.PYTHON_VERSION


class Debian12:
    """Creating it gives that system to all further machines of the lab."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        *_, self._newer_plone = plone.layers(lab)
        lab.suite = SUITE
        lab.older_python = PYTHON_VERSION
        layers = plone.layers(lab)
        self.plone_layers = [lab.layer('compile-alone', COMPILE_ALONE, layers), *layers]

    def get_newer_pythons(self, site: Site) -> None:
        """Begin each step of the upgrade too early, and then follow its advice."""
        site.on('zope', 'git -C neo pull --quiet')
        _expect_refusal(site, 'neo/tools/install', NEWER_PYTHON[1])
        self._get_newer_python(site.zope)
        site.on('zope', 'neo/tools/install')
        site.on('zope', 'neoctl init db1 --dir trial')
        _expect_refusal(site, 'neoctl deploy --dir trial', NEWER_PYTHON[1])
        for host in HOSTS:
            self._get_newer_python(self._lab.machines[host])

    def _get_newer_python(self, machine: Machine) -> None:
        """Run UPGRADE's block, with a umask that would hide the files from the user neo."""
        self._lab.substitute('micromamba is a copy, and its channel was downloaded beforehand')
        shutil.copy(_micromamba(), machine.path('/usr/local/bin'))
        shutil.copytree(_channel(), machine.path(CHANNELS + '/conda-forge'))
        machine.write('.condarc', 'channel_alias: file://%s\n' % CHANNELS)
        self._lab.type(machine, ['umask 077\n' + self._lab.manual.script(*NEWER_PYTHON)])

    def keep_old_zope(self, site: Site, install: str) -> None:
        """Zope keeps the previous client, which must start with the files of the new bundle."""
        _expect_refusal(site, install, MOVE_OF_ZOPE)
        without_python, _, _ = install.partition(' --python')
        site.on('zope', without_python)
        site.expect('zope', '/opt/zope/bin/neoctl --version', PREVIOUS_RELEASE)

    def move_zope(self, site: Site) -> None:
        """Give Zope an environment of the newer Python, and the new client."""
        self._lab.substitute("Zope's new environment gets a copy of Plone, instead of a download")
        packages = '/opt/zope/lib/python%s/site-packages' % cache.PYTHON_VERSION
        with site.traffic.outage():
            site.on('zope', 'supervisorctl stop zope', NEW_ENVIRONMENT)
            call('cp', '--archive', '--no-target-directory', str(self._newer_plone) + packages,
                 site.zope.path(packages))
            self._lab.follow(site.zope, *UPGRADE_OF_ZOPE, replace={'systemctl': 'supervisorctl'})
        site.traffic.verify()


def _expect_refusal(site: Site, command: str, advice: str) -> None:
    output = site.on('zope', '! ' + command)
    if advice not in output or 'Traceback' in output:
        raise Failure('`%s` does not point to "%s":\n%s' % (command, advice, output))


def _micromamba() -> str:
    program = shutil.which('micromamba')
    if program is None:
        raise Failure('install micromamba: it provides the newer Python of Debian 12')
    return program


def _channel() -> Path:
    """Return a channel with conda-forge's Python, and with what that needs."""
    wanted = 'python=' + cache.PYTHON_VERSION

    def build(path: Path) -> None:
        with tempfile.TemporaryDirectory() as root:
            call('env', 'CONDA_PKGS_DIRS=' + root, _micromamba(), 'create', '--quiet', '--yes',
                 '--prefix', root + '/unused', '--channel', 'conda-forge', wanted)
            indexes: dict[str, dict] = {}
            for file in Path(root, 'unused/conda-meta').glob('*.json'):
                record = json.loads(file.read_text())
                directory = path / record['subdir']
                directory.mkdir(exist_ok=True)
                shutil.copy(next(Path(root).rglob(record['fn'])), directory)
                kind = 'packages.conda' if record['fn'].endswith('.conda') else 'packages'
                index = indexes.setdefault(record['subdir'], {})
                index.setdefault(kind, {})[record['fn']] = {
                    key: record[key] for key in INDEXED if key in record}
        for name, index in indexes.items():
            (path / name / 'repodata.json').write_text(json.dumps(index))
    return cached('channel', wanted, build)
