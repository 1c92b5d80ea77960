"""Makes the bundles of a cluster from its layout, certificates and settings, and saves them."""
import json
import shlex
from dataclasses import asdict
from importlib import import_module
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ..changes import write_file
from ..grammar import OUT
from . import backup_secrets, config_files, settings
from .bundle import Bundle, read_bundle
from .config_files import NEO_CONF
from .layout import APPLICATION, CA, Layout, Site, file_name
from .release import PACKAGE, Release, order, package_files, zipped
from .sites import LAYOUT

INSTALLER = 'install.pyz'
MAIN = b'''import sys
if sys.version_info < (3, 11):
    sys.exit('NEO needs Python 3.11 or later')
from neo.scripts.neoctl import main
sys.exit(main(['install', *sys.argv[1:]]))
'''

Bundles = dict[str | None, Bundle]      # by host; None is for the applications


def deploy_command(out: Path) -> str:
    return 'neoctl deploy' + directory_option(out)


def directory_option(out: Path) -> str:
    """Return what `init` and `deploy` need to find this cluster, and not the default one."""
    return '' if out == Path(OUT) else ' --dir ' + shlex.quote(str(out))


def bundle_path(out: Path, host: str | None) -> Path:
    return out / (file_name(host or APPLICATION) + '.tar')


def make_bundles(site: Site, other: Site | None, release: Release | None, now: int) -> Bundles:
    layout, out = site
    found = settings.read_settings(layout, out)
    extras = found.extras()
    bundles: Bundles = {}
    for host in layout.hosts:
        texts = config_files.machine_files(layout, host, out / CA, other)
        texts[NEO_CONF] = found.apply(texts[NEO_CONF], layout, host)
        bundles[host] = Bundle(layout, host, now, _encoded(texts), release, tuple(extras),
                               found.files)
        if bundles[host].backs_up_to_bucket:
            bundles[host] = _with_bucket_backup(bundles[host], site)
    texts = config_files.application_files(layout, out / CA, other)
    bundles[None] = Bundle(layout, None, now, _encoded(texts), release,
                           tuple(extra for extra in extras if extra == 's3'))
    return bundles


def _with_bucket_backup(bundle: Bundle, site: Site) -> Bundle:
    if bundle.release and order(bundle.release.version)[:2] <= (2, 2):
        raise UsageError('NEO 2.2 cannot back up into a bucket: first run `neoctl init --backup'
                         ' DIR%s`' % directory_option(site.out))
    return bundle._replace(extras=tuple(dict.fromkeys([*bundle.extras, 's3', 'encryption'])),
                           settings=backup_secrets.added_to(dict(bundle.settings), site))


def _encoded(texts: dict[str, str]) -> dict[str, bytes]:
    return {path: text.encode() for path, text in texts.items()}


def saved_bundle(out: Path, host: str | None) -> Bundle | None:
    try:
        return read_bundle(str(bundle_path(out, host)))
    except (FileNotFoundError, UsageError):
        return None


def installer() -> bytes:
    """Return a program for any Python: NEO, and the part of msgpack that is not compiled."""
    msgpack = package_files(Path(import_module('msgpack').__path__[0]))
    return zipped({'__main__.py': MAIN, **package_files(PACKAGE),
                   **{name: data for name, data in msgpack.items() if name.endswith('.py')}})


def save(layout: Layout, out: Path, final: Path, bundles: Bundles) -> None:
    """Write the layout last, so that an interrupted command can be repeated.  `final` is where the
    directory will be."""
    for host, bundle in bundles.items():
        write_file(str(bundle_path(out, host)), bundle.packed(), 0o600)
    write_file(str(out / INSTALLER), installer(), 0o644)
    write_file(str(out / 'neoctl.conf'),
               config_files.operator_conf(layout, final / CA).encode(), 0o644)
    conf = out / settings.DIRECTORY / settings.CONF
    if not conf.exists():
        write_file(str(conf), settings.SITE.encode(), 0o644)
    write_file(str(out / LAYOUT), json.dumps(asdict(layout), indent=2).encode(), 0o644)
