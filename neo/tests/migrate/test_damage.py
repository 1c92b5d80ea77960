"""A FileStorage with a wrong bit, whose site still works."""
import logging
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZEO
import ZODB
from persistent.mapping import PersistentMapping
from persistent.timestamp import TimeStamp
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.FileStorage.format import DATA_HDR_LEN, TRANS_HDR_LEN
from ZODB.utils import p64, u64

from ...copying.errors import DamagedSource
from ...copying.filestorage.data_file import DataFile
from ...copying.filestorage.unindexed import check_unindexed
from ...copying.plan import Verification
from ...copying.transfers.witness import Misread
from ...history.errors import MigrationError
from ..daemons import Cluster
from .jobs import copy_to_file
from .test_neomigrate import into, neomigrate

PAGES = 'a', 'b', 'c'
TRANSACTION_POINTER = 27        # a byte of it, in the header of a record


class Site:
    """Its second transaction writes the root, which is written again later, and then the pages."""

    def __init__(self, folder: Path) -> None:
        self.path, self.copy = folder / 'Data.fs', folder / 'Copy.fs'
        with closing(ZODB.DB(str(self.path))) as db:
            self.second = self.path.stat().st_size
            with db.transaction() as connection:
                connection.root().update({name: PersistentMapping(text=name) for name in PAGES})
            self.superseded, *self.pages = [
                record.pos for record in next(db.storage.iterator(db.lastTransaction()))]
            for number in range(8):     # ZODB checks the last five records when it opens a file
                with db.transaction() as connection:
                    connection.root()['news'] = PersistentMapping(text=number)
        self.state = state_of(self.path)

    def flip(self, place: int, bit: int = 0x10) -> None:
        data = bytearray(self.path.read_bytes())
        data[place] ^= bit
        self.path.write_bytes(data)

    def disguise_root(self) -> None:
        """Give an old record of the root the oid of a page that was written before it."""
        with closing(FileStorage(str(self.path), read_only=True)) as storage:
            roots = [record for past in storage.iterator() for record in past
                     if not u64(record.oid)]
        self.flip(roots[3].pos + 7, 0x01)

    def remove_copy(self) -> None:
        for path in self.path.parent.glob('Copy.fs*'):
            path.unlink()


def state_of(path: Path) -> dict[str, Any]:
    with closing(ZODB.DB(FileStorage(str(path), read_only=True))) as db:
        return {name: (page['text'], page._p_serial) for name, page in db.open().root().items()}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    logging.disable()
    yield Site(tmp_path)
    logging.disable(logging.NOTSET)


@pytest.mark.long
@pytest.mark.parametrize('bit', [0x01, 0x80])
def test_any_wrong_bit_in_an_old_header(site: Site, bit: int) -> None:
    """With history, the copy is right or refused.  Without, there is a way in."""
    refusals = 0
    for place in [*range(site.second, site.second + TRANS_HDR_LEN),
                  *range(site.superseded, site.superseded + DATA_HDR_LEN)]:
        site.flip(place, bit)
        assert state_of(site.path) == site.state
        try:
            copy_to_file(site.path, site.copy)
        except MigrationError as error:
            refusals += 1
            assert '--no-history' in str(error), place - site.second
        else:
            assert state_of(site.copy) == site.state, place - site.second
        site.remove_copy()
        copy_to_file(site.path, site.copy, history=False)
        assert state_of(site.copy) == site.state, place - site.second
        site.remove_copy()
        site.flip(place, bit)
    assert refusals > 20


def test_an_old_record_that_looks_like_the_latest_of_another_object(site: Site) -> None:
    site.disguise_root()
    with pytest.raises(DamagedSource, match='does not point to the previous revision'):
        copy_to_file(site.path, site.copy)
    said: list[str] = []
    copy_to_file(site.path, site.copy, said.append, history=False, verification=Verification.FULL)
    assert state_of(site.copy) == site.state
    assert 'disagree about object 0x1' in said[0]


@pytest.mark.parametrize('form', ['%s', 'file://%s'])
def test_without_the_index_nothing_shows_which_record_is_current(site: Site, form: str) -> None:
    source = site.path if form == '%s' else form % site.path
    index = site.path.with_suffix('.fs.index')
    index.unlink()
    copy_to_file(source, site.copy, history=False)
    site.remove_copy()
    site.disguise_root()
    with pytest.raises(MigrationError, match='Data.fs.index is missing.*--no-check'):
        copy_to_file(source, site.copy, history=False)
    assert copy_to_file(source, site.copy, history=False, verification=Verification.NONE).last


@pytest.mark.parametrize('form', ['%s', 'file://%s'])
@pytest.mark.parametrize('which', [0, 1], ids=['a later revision', 'an only one'])
def test_a_wrong_oid_that_is_newer_than_the_saved_index(site: Site, form: str, which: int) -> None:
    source = site.path if form == '%s' else form % site.path
    with closing(ZODB.DB(str(site.path))) as db:
        with db.transaction() as connection:
            connection.root()['news']['text'] = 'undone'
        with db.transaction() as connection:    # its record has a pointer instead of data
            db.undo(db.undoLog(0, 1)[0]['id'], connection.transaction_manager.get())
        for number in range(8):
            with db.transaction() as connection:
                connection.root()['late'] = PersistentMapping(text=number)
            if not number:
                record = list(next(db.storage.iterator(db.lastTransaction())))[which]
        state = state_of(site.path)
        copy_to_file(source, site.copy, history=False)
        site.remove_copy()
        site.flip(record.pos + 7, u64(record.oid) ^ 1)
        with pytest.raises(MigrationError, match='Data.fs.index is older.*stop it normally'):
            copy_to_file(source, site.copy, history=False)
        site.remove_copy()
        with pytest.raises(MigrationError, match='previous revision of its object'):
            copy_to_file(source, site.copy)
        copy_to_file(source, site.copy, history=False, verification=Verification.NONE)
        site.remove_copy()
    # The site has stopped.  In the second case, a current record is damaged, but it is garbage.
    copy_to_file(site.path, site.copy, history=False, lost_blobs=bool(which))
    assert state_of(site.copy) == state


@pytest.mark.parametrize('history', [False, True])
def test_a_new_object_with_the_oid_of_one_that_its_transaction_has_changed(site: Site,
                                                                           history: bool) -> None:
    with closing(ZODB.DB(str(site.path))) as db:
        with db.transaction() as connection:
            connection.root()['a']['part'] = PersistentMapping(text='part')
        page, part = next(db.storage.iterator(db.lastTransaction()))
        site.flip(part.pos + 7, u64(part.oid) ^ u64(page.oid))
        with pytest.raises(MigrationError, match='previous revision of its object'):
            copy_to_file(site.path, site.copy, history=history)


def test_a_changed_object_with_the_oid_of_another_in_its_transaction(site: Site) -> None:
    with closing(ZODB.DB(str(site.path))) as db:
        with db.transaction() as connection:
            for name in 'a', 'b':
                connection.root()[name]['text'] = 'late'
        first, second = next(db.storage.iterator(db.lastTransaction()))
    site.flip(second.pos + 7, u64(first.oid) ^ u64(second.oid))
    with pytest.raises(DamagedSource, match='does not point to the previous revision'):
        DataFile(str(site.path)).check_intact()


def test_a_later_revision_reveals_a_wrong_oid_that_a_pack_has_copied(site: Site) -> None:
    with closing(ZODB.DB(str(site.path))) as db:
        db.pack(TimeStamp(db.lastTransaction()).timeTime() + 1e-5)
        first, second, _ = next(db.storage.iterator())
        with db.transaction() as connection:
            connection.get(first.oid)['text'] = 'late'
    site.flip(second.pos + 7, u64(first.oid) ^ u64(second.oid))
    with pytest.raises(DamagedSource, match='does not point to the previous revision'):
        DataFile(str(site.path)).check_intact()


def test_a_new_object_may_be_stored_twice(site: Site) -> None:
    with closing(FileStorage(str(site.path))) as storage:
        data, _ = storage.load(p64(1))
        oid = storage.new_oid()
        storage.tpc_begin(commit := TransactionMetaData())
        for state in data, data + b' ':
            storage.restore(oid, storage._tid, state, '', None, commit)
        storage.tpc_vote(commit)
        storage.tpc_finish(commit)
        check_unindexed(str(site.path))
        DataFile(str(site.path)).check_intact()


def test_the_saved_index_vouches_for_the_records_that_it_covers(site: Site) -> None:
    with closing(ZODB.DB(str(site.path))) as db:
        with db.transaction() as connection:
            for name in PAGES:
                connection.root()[name]['text'] = 'late'
        site.flip(site.pages[0] + 5)    # a new record points to it
        copy_to_file(site.path, site.copy, history=False)
        assert state_of(site.copy) == state_of(site.path)


@pytest.mark.parametrize('form', ['%s', 'file://%s'])
@pytest.mark.parametrize('byte, bit', [(5, 0x01), (7, 0x08)], ids=['invented', 'created later'])
def test_a_wrong_oid_in_an_old_record(site: Site, form: str, byte: int, bit: int) -> None:
    """The current state would be right, but an undo would restore the wrong revision."""
    site.flip(site.superseded + byte, bit)
    source = site.path if form == '%s' else form % site.path
    with pytest.raises(MigrationError, match='previous revision of its object.*--no-history'):
        copy_to_file(source, site.copy)
    assert not site.copy.exists()
    copy_to_file(source, site.copy, verification=Verification.NONE)
    assert state_of(site.copy) == site.state


def test_a_first_revision_with_the_oid_of_an_older_object(site: Site) -> None:
    """It points to nothing, but the next record of that object points past it."""
    with closing(FileStorage(str(site.path), read_only=True)) as storage:
        site.flip(storage._index[p64(4)] + 7, 0x04)
    with pytest.raises(DamagedSource, match='does not point to the previous revision'):
        copy_to_file(site.path, site.copy)


def test_no_object_is_invented_without_history_or_by_a_server(site: Site) -> None:
    site.flip(site.superseded + 5)
    copy_to_file(site.path, site.copy, history=False)
    with closing(FileStorage(str(site.copy), read_only=True)) as copy:
        assert len(copy) == 12
    site.remove_copy()
    address, stop = ZEO.server(str(site.path))
    try:
        with pytest.raises(DamagedSource, match='object 0x100000, which its index does not have'):
            copy_to_file('zeo://%s:%d' % address, site.copy)
    finally:
        stop()


def test_a_wrong_pointer_to_the_previous_revision_does_no_harm(site: Site) -> None:
    site.flip(site.superseded + 23)
    copy_to_file(site.path, site.copy)
    assert state_of(site.copy) == site.state


def test_a_pointer_to_no_earlier_record_does_no_harm(site: Site) -> None:
    data = bytearray(site.path.read_bytes())
    pointer = site.pages[0] + 16
    for place in range(site.superseded + 1, site.pages[0] + 1):
        data[pointer:pointer + 8] = p64(place)
        site.path.write_bytes(data)
        DataFile(str(site.path)).check_intact()


def test_unusual_chains_of_revisions_are_no_damage(site: Site) -> None:
    """Undos, a deletion, a new life after it, duplicates, a pack, and what `restore` writes."""
    with closing(ZODB.DB(str(site.path))) as db:
        storage = db.storage
        packed = TimeStamp(storage.lastTransaction()).timeTime() + 1e-5
        for count in 2, 1, 1:
            with db.transaction() as connection:
                db.undoMultiple([it['id'] for it in db.undoLog(0, count)],
                                connection.transaction_manager.get())
        data, _ = storage.load(oid := p64(1))
        for states in [None], [data, data + b' '], [data]:
            storage.tpc_begin(commit := TransactionMetaData())
            for state in states:
                storage.restore(oid, storage._tid, state, '', None, commit)
            storage.tpc_vote(commit)
            storage.tpc_finish(commit)
        for _ in range(2):
            copy_to_file(site.path, site.copy)
            DataFile(str(site.copy)).check_intact()
            site.remove_copy()
            check_unindexed(str(site.path))
            check_unindexed(shutil.copy(site.path, str(site.path) + '.without-index'))
            db.pack(packed)
        assert next(storage.iterator()).status == 'p'


def test_a_damaged_current_record_is_lost_only_with_consent(site: Site) -> None:
    with closing(FileStorage(str(site.path), read_only=True)) as storage:
        oid = u64(storage._read_data_header(site.pages[0]).oid)
    site.flip(site.pages[0] + 36)       # its length
    with pytest.raises(MigrationError, match='object %#x is damaged .* --lost-blobs' % oid):
        copy_to_file(site.path, site.copy, history=False)
    assert site.copy.stat().st_size == 4
    report = copy_to_file(site.path, site.copy, history=False, lost_blobs=True)
    assert 'has 1 object whose current revision is damaged' in report.left_behind[0]
    with closing(FileStorage(str(site.copy), read_only=True)) as copy:
        assert p64(oid) not in copy._index and len(copy) == 11


def test_a_wrong_oid_in_a_current_record_is_not_passed_over(site: Site) -> None:
    site.flip(site.pages[0] + 6)
    assert copy_to_file(site.path, site.copy).unchecked == [
        '1 record whose data or references cannot be read']
    site.remove_copy()
    with pytest.raises(MigrationError, match='--lost-blobs'):
        copy_to_file(site.path, site.copy, history=False)


def test_the_base_of_a_demo_uri_is_witnessed(site: Site, tmp_path: Path) -> None:
    with closing(FileStorage(str(site.path), read_only=True)) as storage:
        site.flip(storage._index[p64(5)] + 7, 0x04)     # an only record, which no other points to
    FileStorage(str(changes := tmp_path / 'Changes.fs')).close()
    source = 'demo:(file://%s)/(file://%s)' % (site.path, changes)
    with pytest.raises(Misread):
        copy_to_file(source, site.copy, history=False)
    site.remove_copy()
    site.path.with_suffix('.fs.index').unlink()
    with pytest.raises(MigrationError, match='Data.fs.index is missing'):
        copy_to_file(source, site.copy, history=False)


@pytest.mark.parametrize('offset', [9, TRANS_HDR_LEN + TRANSACTION_POINTER])
def test_damage_that_no_index_covers_is_not_taken_for_the_end(site: Site, offset: int) -> None:
    site.flip(site.second + offset)
    Path(str(site.path) + '.index').unlink()
    with pytest.raises(MigrationError, match='stop that normally, so that it saves the index'):
        copy_to_file(site.path, site.copy, history=False)


@pytest.fixture
def server(site: Site) -> Iterator[str]:
    """Its iterator omits the pages."""
    site.flip(site.superseded + TRANSACTION_POINTER)
    address, stop = ZEO.server(str(site.path))
    yield 'zeo://%s:%d' % address
    stop()


@pytest.mark.parametrize('history', [True, False])
def test_what_the_iterator_of_a_server_omits(site: Site, server: str, history: bool) -> None:
    with pytest.raises(Misread, match='lacks it.*--no-history'):
        copy_to_file(server, site.copy, history=history)
    copy_to_file(server, site.copy, history=history, verification=Verification.NONE)


def test_quick_checks_all_objects_unless_it_says_what_it_skips(site: Site, server: str) -> None:
    copy_to_file(server, site.copy, verification=Verification.NONE)
    with pytest.raises(Misread):
        copy_to_file(server, site.copy, quick=True)


def test_a_wrong_oid_behind_a_server_is_not_taken_for_a_high_one(site: Site) -> None:
    site.flip(site.superseded + 1)
    address, stop = ZEO.server(str(site.path))
    try:
        with pytest.raises(MigrationError, match='which its index does not have.*--no-history'):
            copy_to_file('zeo://%s:%d' % address, site.copy)
    finally:
        stop()


@pytest.mark.release
def test_no_later_run_accepts_a_copy_that_lacks_objects(site: Site, server: str) -> None:
    with Cluster(admin=True) as cluster:
        assert neomigrate(*into(cluster, server, '--no-check'))[0] == 0
        for options in [], ['--quick'], ['--follow']:
            status, _, errors = neomigrate(*into(cluster, server, *options))
            assert status == 1 and 'lacks it' in errors and 'up to date' not in errors, errors
        assert 'a migration has not finished' in cluster.ctl('print', 'summary')[0]


def test_the_source_is_not_changed(site: Site, tmp_path: Path) -> None:
    site.flip(site.superseded + TRANSACTION_POINTER)
    shutil.copytree(tmp_path, saved := tmp_path.with_name(tmp_path.name + '-saved'))
    copy_to_file(site.path, site.copy, history=False)
    site.remove_copy()
    assert ({path.name: path.read_bytes() for path in tmp_path.iterdir()}
            == {path.name: path.read_bytes() for path in saved.iterdir()})
