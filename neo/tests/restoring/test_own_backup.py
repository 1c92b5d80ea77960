"""Where a cluster's backup goes.  Two writers ask, and they differ on purpose once the cluster of
a site has been replaced."""
import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import pytest

from ...backup.access import Access
from ...backup.source.connector import Connector
from ...cluster.table.blob_settings import url_of
from ...commands.base.connection import connection_by_file
from ...history.facts import ClusterFacts
from ...restoring.backups import Backups
from ...restoring.copier import Copier
from ...restoring.generations import Generations
from ...restoring.in_place.site_backup import SiteBackup
from ...restoring.places import place_at
from ...restoring.places.directory import SiteDirectory
from ...restoring.request import RestoreRequest
from ..backup.handmade import add, summary
from ..backup.installation import Installation
from ..backup.sites import succeeds
from ..backup.watched import console_for
from ..buckets import new_prefix, server
from ..locations import located
from ..servers.s3_server import ADMINISTRATOR

TOP = 'the directory itself'
REPLACED = 'replaced-*'
REFUSED = 'nowhere'


class Answers(NamedTuple):
    """A number is a generation."""
    saving: str | int           # a restore in place, which saves what it replaces
    server: str | int           # a neoserver that has the right to write


# The successive states of one site: the answers for a directory, and for a bucket.
TABLE = {
    'the first cluster':
        (Answers(TOP, TOP), Answers(1, 1)),
    'it has a backup':
        (Answers(TOP, TOP), Answers(1, 1)),
    # A server gets here only once a person has accepted its data.
    'a new cluster is empty':
        (Answers(REPLACED, REFUSED), Answers(REPLACED, 2)),
    'it has data of its own':
        (Answers(REPLACED, REFUSED), Answers(REPLACED, 2)),
    'another one is partly restored':
        (Answers(REPLACED, REFUSED), Answers(REPLACED, 2)),
    # A directory has room for one cluster, so the restore still has to set the old backup aside.
    'it is restored':
        (Answers(REPLACED, REFUSED), Answers(2, 2)),
    'it has a backup of its own':
        (Answers(TOP, TOP), Answers(2, 2)),
    # Its backup must stay up to date, or the restore could not be undone.
    'it is being restored in place':
        (Answers(TOP, TOP), Answers(2, 2)),
    # For a server, that is an interrupted takeover.
    'a later cluster has a backup':
        (Answers(REPLACED, REFUSED), Answers(2, REFUSED))}


class Life:

    def __init__(self, site: Installation, key_file: str | None) -> None:
        self._site = site
        self._access = Access(key_file)
        self._is_bucket = key_file is not None

    def states(self) -> Iterator[str]:
        site = self._site
        site.folder.mkdir()
        site.commit(b'site')
        yield 'the first cluster'
        site.back_up()
        yield 'it has a backup'

        site.replace()
        yield 'a new cluster is empty'
        site.commit(b'new')
        yield 'it has data of its own'

        site.replace()
        self._restore()
        self._mark_restore(True)
        yield 'another one is partly restored'
        self._mark_restore(False)
        yield 'it is restored'
        self._make_way()
        site.back_up()
        yield 'it has a backup of its own'
        self._mark_restore(True)
        yield 'it is being restored in place'
        self._mark_restore(False)

        with self._access.opened(located(self._make_way())) as directory, directory.writing():
            add(directory, summary(0, 1, cluster_id=b'later'))
        yield 'a later cluster has a backup'

    def _restore(self) -> None:
        site = self._site
        backup = [site.location]
        if self._is_bucket:
            backup = [Generations(located(site.location)).written[-1].url,
                      '--encryption-key', str(self._access.key_file)]
        succeeds('--restore', *backup, '-f', site.conf)

    def _mark_restore(self, is_unfinished: bool) -> None:
        with closing(self._connector()(read_only=False).storage) as storage:
            ClusterFacts(storage).mark_restore(is_unfinished)

    def _make_way(self) -> str:
        """Return a location for the backup of a later cluster."""
        location = self._site.location
        if self._is_bucket:
            return str(Generations(located(location)).next_of(b'later').url)
        SiteDirectory(located(location), Access()).set_aside(b'later')
        return location

    def _connector(self) -> Connector:
        return Connector('test', self._site.cluster.masters, {})

    # -- the two writers --------------------------------------------------------------------------
    def answers(self) -> Answers:
        cluster_id = self._site.cluster.describe().cluster_id
        return Answers(self._short(self._saving(cluster_id)), self._short(self._server(cluster_id)))

    def _saving(self, cluster_id: bytes) -> object:
        console = console_for(print)
        copier = Copier(RestoreRequest(), Backups(self._access, console), None, console)
        admin = connection_by_file(str(self._site.conf))
        return SiteBackup(located(self._site.location), copier, admin,
                          self._connector()).place_for(cluster_id)

    def _server(self, cluster_id: bytes) -> object:
        place = place_at(located(self._site.location), self._access)
        return place.location_for(cluster_id) if place.may_continue(cluster_id) else REFUSED

    def _short(self, location: object) -> str | int:
        name = str(location).removeprefix(self._site.location)
        own = self._site.cluster.describe().cluster_id[:4].hex()
        if generation := re.fullmatch(r'/(\d+)-' + own, name):
            return int(generation[1])
        return {'': TOP, '/replaced-' + own: REPLACED}.get(name, name)


def test_in_a_directory(tmp_path: Path) -> None:
    with ExitStack() as stack:
        life = Life(Installation(tmp_path, stack), None)
        found = {state: life.answers() for state in life.states()}
    assert found == {state: answers for state, (answers, _) in TABLE.items()}


@pytest.mark.release
def test_in_a_bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    aws = tmp_path / 'aws.conf'
    aws.write_text('%sendpoint_url = %s\n' % (ADMINISTRATOR.profile('profile neobackup'),
                                              server().endpoint))
    monkeypatch.setenv('AWS_CONFIG_FILE', str(aws))
    with ExitStack() as stack:
        life = Life(Installation(tmp_path, stack, url_of(new_prefix())),
                    str(tmp_path / 'backup.key'))
        found = {state: life.answers() for state in life.states()}
    assert found == {state: answers for state, (_, answers) in TABLE.items()}
