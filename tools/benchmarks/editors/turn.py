"""One scenario on new servers, and the comparison of the site with what its editors were told."""
import json
import re
import shutil
from pathlib import Path

from ..content.plone import ZOPE
from ..peers import BenchError, Peer
from ..rounds import Figures, Kind, Scale, Shared
from .content import differences
from .scenarios import SCENARIOS, Run, warm_up
from .users import Site

ZOPES = 4
REQUESTS = 100
REPETITIONS = 2             # of renames, import batches, and groups of uploads and pages


def turn(scenario: str, kind: Kind, shared: Shared) -> Figures:
    ZOPE.warm_up()
    source = ZOPE.editors_site()
    with kind(shared.profiler) as peer:
        try:
            return _measure(scenario, peer, source, shared.scale)
        finally:
            if shared.logs:
                _keep_logs(peer, shared.logs)


def _measure(scenario: str, peer: Peer, source: Path, scale: Scale) -> Figures:
    peer.ask('copy_blobs', source / 'Data.fs', source / 'blobs')
    peer.wait_for_backup()
    peer.dismiss()
    content = json.loads((source / 'content.json').read_text())
    with ZOPE.serving(peer, ZOPES) as ports:
        site = Site(ports, content)
        warm_up(site)
        before = site.counters()
        rows = dict(SCENARIOS[scenario](Run(peer, site, scale(REQUESTS), scale(REPETITIONS))))
        counters = site.counters()
    counters.subtract(before)
    rows['Zopes'] = counters
    _verify(peer, site)
    return {'%s: %s' % (group, name): value
            for group, figures in rows.items() for name, value in figures.items()}


def _verify(peer: Peer, site: Site) -> None:
    found = ZOPE.ask(peer, 'inventory')
    problems = ['content of ' + line for line in differences(site.expected, found['content'])]
    problems += ['catalog entry of ' + line for line in found['catalog']]
    if problems:
        raise BenchError('the site in %s differs from what its editors were told:\n%s'
                         % (peer.name, '\n'.join(problems)))


def _keep_logs(peer: Peer, directory: Path) -> None:
    directory /= re.sub(r'\W+', '-', peer.name)
    directory.mkdir(parents=True, exist_ok=True)
    for path in Path(peer.dir).glob('*.log'):
        shutil.copy(path, directory)
