"""A recovered item is whole, has its own parts, and refers to the live objects around it."""
import shutil
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from transaction import TransactionManager
from ZODB.blob import Blob
from ZODB.POSException import ConflictError, ReadConflictError
from ZODB.utils import u64

from neo.client.exception import SnapshotExpired, TimelineChanged
from neo.client.repairs import RepairError, recover_item
from neo.client.repairs.past import open_past

from .site import Folder, Page
from .test_rebuilds import Database


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    with closing(Database(tmp_path / 'live')) as made:
        yield made


def test_a_copy_without_its_blobs_is_refused(database: Database) -> None:
    tree = database.add(OOBTree({'news': Page(file=Blob(b'content'))}))
    copy = database.copy()
    del tree['news']
    database.commit()
    (copy.parent / 'blobs').rename(copy.parent / 'blobstorage')
    with pytest.raises(RepairError, match='no file for blob'):
        recover_item(tree, 'news', copy)
    (copy.parent / 'blobstorage').rename(copy.parent / 'blobs')
    with recover_item(tree, 'news', copy).file.open() as file:
        assert file.read() == b'content'


def test_an_item_with_a_missing_part_returns_and_says_so(database: Database) -> None:
    tree = database.add(OOBTree({'news': Page(title='news', body=Page())}))
    database.lose(tree['news'].body)
    past = database.now()
    del tree['news']
    database.commit()
    with pytest.raises(RepairError, match='was recovered, but'):
        recover_item(tree, 'news', past)
    assert database.tree()['news'].title == 'news'


def test_an_item_that_the_past_lacks_too_is_refused(database: Database) -> None:
    tree = database.add(OOBTree({'news': Page()}))
    database.lose(tree['news'])
    past = database.now()
    del tree['news']
    database.commit()
    with pytest.raises(RepairError, match='Nothing was recovered'):
        recover_item(tree, 'news', past)
    assert 'news' not in database.tree()


def wiki_in(database: Database) -> Any:
    """Each page has a body of its own, and they share their author."""
    wiki = database.add(OOBTree())
    author = database.connection.root.author = Page(name='anna')
    for name in 'home', 'news':
        wiki[name] = Page(__parent__=wiki, author=author, body=Page(text='old', file=Blob(b'old')))
    news = wiki['news']
    news.next = wiki['home']
    news.body.page = news
    news.weak = [WeakRef(news.body), WeakRef(author), WeakRef(wiki)]
    database.commit()
    return wiki


def pack(database: Database) -> None:
    database.db.pack(time.time() + 1e-4)
    database.connection.cacheMinimize()


def check_news(database: Database, name: str = 'anna') -> Any:
    wiki = database.tree()
    news = wiki['news']
    assert news.__parent__ is wiki and news.next.__parent__ is wiki
    assert news.body.page is news and news.body.text == 'old' and news.author.name == name
    assert [it() for it in news.weak] == [news.body, news.author, wiki]
    with news.body.file.open() as file:
        assert file.read() == b'old'
    return wiki


@pytest.mark.parametrize('source', ['history', 'backup', 'backup after a pack'])
def test_references_lead_to_the_live_objects(database: Database, source: str) -> None:
    wiki = wiki_in(database)
    wiki['news'].author.name = 'berta'  # a pack leaves nothing of this transaction
    database.commit()
    past = database.now() if source == 'history' else database.copy()
    wiki['news'].author.name = 'carla'
    wiki.pop('news').body.text = 'spoiled'
    database.commit()
    if 'pack' in source:
        pack(database)
    recover_item(wiki, 'news', past)
    wiki = check_news(database, 'carla')
    assert wiki['news'].next is wiki['home'] and wiki['news'].author is wiki['home'].author


def test_an_older_version_shares_no_part_with_the_renamed_item(database: Database) -> None:
    wiki = wiki_in(database)
    past = database.now()
    wiki['renamed'] = wiki.pop('news')          # the recovery commits that too
    recover_item(wiki, 'news', past)
    wiki = check_news(database)
    assert wiki['news'].body.file is not wiki['renamed'].body.file
    assert wiki['news'].author is wiki['renamed'].author


def test_contents_that_were_moved_or_are_still_indexed(database: Database) -> None:
    site = database.add(OOBTree({'news': Folder(), 'archive': Folder()}))
    moved = site['news'].add('moved', Page())
    site['index'] = indexed = site['news'].add('indexed', Page(body=Page()))
    database.commit()
    past = database.now()
    site['archive'].add('moved', site.pop('news')._tree.pop('moved'))
    database.commit()
    news = recover_item(site, 'news', past)
    assert news._tree['moved'] is moved
    assert news._tree['indexed'].__parent__ is news
    assert news._tree['indexed'].body is not indexed.body


def test_a_container_that_was_moved_keeps_its_former_parent_apart(database: Database) -> None:
    site = database.add(OOBTree({'old': Page(), 'new': Page()}))
    folder = site['folder'] = Tree({'news': Page(section=site['old'])})
    folder.__parent__ = site['old']
    database.commit()
    past = database.now()
    folder.__parent__ = site['new']
    del folder['news']
    database.commit()
    assert recover_item(folder, 'news', past).section is site['old']


class Tree(PersistentMapping):
    __parent__: Any = None


@pytest.mark.parametrize('is_packed', [False, True])
def test_equal_oids_of_another_database_mean_nothing(database: Database, tmp_path: Path,
                                                     is_packed: bool) -> None:
    with closing(Database(tmp_path / 'other')) as other:
        wiki = wiki_in(other)
        other.connection.root.third = Page()
        wiki['news'].third = WeakRef(other.connection.root.third)
        other.commit()
    wiki = wiki_in(database)
    wiki['home'].author.name = 'berta'
    wiki['renamed'] = wiki.pop('news')
    database.connection.root.third = Page()
    database.commit()
    if is_packed:
        pack(database)
    recover_item(wiki, 'news', tmp_path / 'other/Data.fs')
    assert check_news(database)['news'].third() is None


@pytest.mark.parametrize('packed', [None, 'fork', 'live'])
def test_a_copy_that_has_gone_its_own_way(database: Database, tmp_path: Path,
                                          packed: str | None) -> None:
    wiki = wiki_in(database)
    shutil.copytree(database.directory, tmp_path / 'fork')
    wiki['later'] = Page(text='of the live one')
    wiki['home'].author.name = 'berta'
    database.commit()
    if packed == 'live':
        pack(database)
    with closing(ZODB.DB(str(tmp_path / 'fork/Data.fs'))) as fork:
        with fork.transaction() as connection:
            connection.root.author.name = 'carla'
            body = Page(text='of the fork')
            connection.add(body)
            connection.root.tree['new'] = Page(body=body, author=connection.root.author)
        if packed == 'fork':
            fork.pack(time.time() + 1e-4)
    assert body._p_oid == wiki['later']._p_oid
    new = recover_item(wiki, 'new', tmp_path / 'fork/Data.fs')
    assert new.body.text == 'of the fork' and new.author is wiki['home'].author


@pytest.mark.parametrize('is_packed', [False, True])
def test_a_fork_that_has_ended_before_the_live_commits(database: Database, tmp_path: Path,
                                                       is_packed: bool) -> None:
    """After a pack, only the class shows that the oid names two objects."""
    wiki = wiki_in(database)
    shutil.copytree(database.directory, tmp_path / 'fork')
    with closing(ZODB.DB(str(tmp_path / 'fork/Data.fs'))) as fork, fork.transaction() as connection:
        connection.add(body := PersistentMapping())
        connection.root.tree['new'] = Page(body=body)
    wiki['later'] = Page() if is_packed else PersistentMapping(text='live')
    database.commit()
    if is_packed:
        pack(database)
    assert body._p_oid == wiki['later']._p_oid
    assert recover_item(wiki, 'new', tmp_path / 'fork/Data.fs').body == {}


def test_a_pack_has_left_no_revision_that_the_backup_has(database: Database) -> None:
    wiki = wiki_in(database)
    wiki['news'].editor = wiki['editor'] = editor = Page()
    database.commit()
    past = database.copy()
    editor.name = 'berta'
    del wiki['news']
    database.commit()
    pack(database)
    assert recover_item(wiki, 'news', past).editor is editor


def test_a_live_object_that_the_past_lacks(database: Database) -> None:
    wiki = wiki_in(database)
    oid = wiki['news'].author._p_oid
    database.lose(wiki['news'].author)
    past = database.copy()
    with database.db.transaction() as connection:
        database.db.undo(database.db.undoLog(0, 1)[0]['id'], connection.transaction_manager.get())
    del wiki['news']
    database.commit()
    assert recover_item(wiki, 'news', past).author._p_oid == oid


def test_damage_elsewhere_is_no_obstacle(database: Database) -> None:
    wiki = wiki_in(database)
    past = database.now()
    database.lose(wiki['home'].body)
    del wiki['news']
    database.commit()
    recover_item(wiki, 'news', past)
    check_news(database)


def test_references_into_a_second_database() -> None:
    databases: dict[str, Any] = {}
    with (closing(ZODB.DB(None, databases=databases, database_name='main')) as db,
          closing(ZODB.DB(None, databases=databases, database_name='users')),
          closing(ZODB.DB(None, database_name='main')) as unrelated):
        manager = TransactionManager()
        connection = db.open(manager)
        users = connection.get_connection('users')
        users.add(author := Page())
        root = connection.root()
        root.update(news=Page(author=author, weak=WeakRef(author)), author=author)
        connection.add(root['news'])
        manager.commit()
        past = u64(db.lastTransaction()) + 1
        with pytest.raises(RepairError, match='third database'):
            recover_item(unrelated.open(TransactionManager()).root(), 'news', connection)
        root.clear()
        manager.commit()
        news = recover_item(root, 'news', past)
        assert news.author is author and news.weak() is author
        with pytest.raises(RepairError, match="database 'users': assign it"):
            recover_item(root, 'author', past)


def test_the_parent_refers_to_a_database_without_later_commits(database: Database) -> None:
    ZODB.DB(None, databases=database.db.databases, database_name='unused').close()
    ZODB.DB(None, databases=database.db.databases, database_name='users')
    author = Page()
    database.connection.get_connection('users').add(author)
    database.commit()
    folder = database.add(PersistentMapping(author=author, news=Page(author=author)))
    past = database.now()
    for name in 'first', 'second':      # the second call gets the past from ZODB's pool
        del folder['news']
        database.commit()
        assert recover_item(folder, 'news', past).author is author, name


def test_a_second_database_is_closed_between_two_recoveries(database: Database) -> None:
    other = ZODB.DB(None, databases=database.db.databases, database_name='users')
    folder = database.add(PersistentMapping(news=Page(title='news'), events=Page(title='events')))
    past = database.now()
    folder.clear()
    database.commit()
    assert recover_item(folder, 'news', past).title == 'news'
    other.close()
    assert recover_item(folder, 'events', past).title == 'events'


def test_a_pooled_past_refers_to_no_connection_of_an_earlier_repair(database: Database) -> None:
    ZODB.DB(None, databases=database.db.databases, database_name='users')
    database.connection.get_connection('users').add(author := Page())
    folder = database.add(PersistentMapping(author=author))
    author.home = folder
    database.commit()

    def follow_references(past: int) -> None:
        with open_past(database.connection, past) as earlier:
            users, old = earlier.get_connection('users'), earlier.get(folder._p_oid)
            assert old['author']._p_jar is users and old['author'].home is old
        assert not users.opened and users.connections == {'users': users}
    for number in range(2):             # two pasts, which share their connection to the users
        folder['number'] = number
        database.commit()
        follow_references(past := database.now())
    author.title = 'changed'            # the same past, with another connection to the users
    database.commit()
    follow_references(past)


def test_a_parent_that_was_moved_into_a_second_database(database: Database,
                                                        caplog: pytest.LogCaptureFixture) -> None:
    ZODB.DB(None, databases=database.db.databases, database_name='archive')
    folder = database.add(OOBTree({'news': Page(title='news')}))
    past = database.now()
    del folder['news']
    database.connection.get_connection('archive').root.folder = folder
    database.connection.root().clear()
    database.commit()
    assert recover_item(folder, 'news', past).title == 'news'
    assert 'only if another database refers to that parent' in caplog.text


def test_an_item_that_another_connection_has_added_meanwhile_stays(database: Database) -> None:
    wiki = wiki_in(database)
    past = database.now()
    del wiki['news']
    database.commit()
    with database.db.transaction() as connection:
        connection.root.tree['news'] = Page(text='new')
    with pytest.raises(RepairError, match='exists: rename or delete it first'):
        recover_item(wiki, 'news', past)
    assert database.tree()['news'].text == 'new'


class Contested(PersistentMapping):
    """An editor commits one of the `edits` whenever the recovery has inserted its item."""

    edits: list[str] = []

    def __setitem__(self, name: str, item: Any) -> None:
        super().__setitem__(name, item)
        if self.edits:
            with self._p_jar.db().transaction() as connection:
                PersistentMapping.__setitem__(connection.root.tree, self.edits.pop(0), 'edited')


@pytest.mark.parametrize('edits, pending, error', [
    (list('abcd'), '', None),
    (list('abcde'), '', ConflictError),
    (['a'], 'change', ConflictError),
    (['a'], 'change elsewhere', ConflictError),
    (['a'], 'hook', ConflictError),
    (['a'], 'user', ConflictError),
    (['a'], 'checked read', ConflictError),
    (['news'], '', RepairError)])
def test_a_recovery_is_repeated_after_a_conflict_unless_that_would_lose_a_change(
        database: Database, edits: list[str], pending: str, error: Any) -> None:
    folder = database.add(Contested(news=Page(file=Blob(b'content'))))
    past = database.now()
    del folder['news']
    database.commit()
    manager = database.connection.transaction_manager
    if pending == 'change':
        database.connection.root.other = 'change'
    elif pending == 'change elsewhere':
        ZODB.DB(None).open(manager).root.other = 'change'
    elif pending == 'hook':
        manager.get().addAfterCommitHook(print)
    elif pending == 'user':
        manager.get().user = 'admin'
    elif pending == 'checked read':
        database.connection.root()._p_activate()
        database.connection.readCurrent(database.connection.root())
    Contested.edits = list(edits)
    expected = dict.fromkeys(edits, 'edited')
    if error:
        with pytest.raises(error):
            recover_item(folder, 'news', past)
        assert dict(database.tree()) == expected
    else:
        recover_item(folder, 'news', past)
        found = dict(database.tree())
        with found.pop('news').file.open() as file:
            assert file.read() == b'content'
        assert found == expected


def test_a_recovery_fails_if_what_the_caller_has_read_is_no_longer_current(
        database: Database) -> None:
    tree = database.add(OOBTree({'folder': OOBTree({'news': Page()}), 'rules': Page(open=True)}))
    past = database.now()
    del tree['folder']['news']
    database.commit()
    assert tree['rules'].open
    database.connection.readCurrent(tree['rules'])
    with database.db.transaction() as connection:
        connection.root.tree['rules'].open = False
    with pytest.raises(ReadConflictError):
        recover_item(tree['folder'], 'news', past)
    assert 'news' not in database.tree()['folder']


def test_a_recovery_does_not_drop_a_conflicting_change_of_the_caller(database: Database) -> None:
    tree = database.add(OOBTree({'folder': OOBTree({'news': Page()}), 'page': Page(text='old')}))
    past = database.now()
    del tree['folder']['news']
    database.commit()
    tree['page'].text = 'of the caller'
    with database.db.transaction() as connection:
        connection.root.tree['page'].text = 'of an editor'
    with pytest.raises(ConflictError):
        recover_item(tree['folder'], 'news', past)
    assert 'news' not in database.tree()['folder']


def test_a_retry_does_not_drop_a_checked_read_of_another_database(database: Database) -> None:
    ZODB.DB(None, databases=database.db.databases, database_name='users')
    folder = database.add(Contested(news=Page()))
    past = database.now()
    del folder['news']
    database.commit()
    users = database.connection.get_connection('users')
    users.root()._p_activate()
    users.readCurrent(users.root())
    Contested.edits = ['a']
    with pytest.raises(ConflictError):
        recover_item(folder, 'news', past)


def test_a_parent_that_was_replaced_meanwhile_is_reported(database: Database) -> None:
    folder = database.add(OOBTree({'news': Page(), 'events': Page()}))
    past = database.now()
    del folder['news']
    database.commit()
    with database.db.transaction() as connection:
        connection.root.tree = OOBTree(connection.root.tree)
    with pytest.raises(RepairError, match='the site does not have the copy'):
        recover_item(folder, 'news', past)


def test_a_parent_far_below_the_root_that_was_deleted_meanwhile_is_reported(
        database: Database) -> None:
    folder = OOBTree({'news': Page()})
    database.add(OOBTree({'section': Page(folder=folder)}))
    past = database.now()
    del folder['news']
    database.commit()
    with database.db.transaction() as connection:
        del connection.root.tree['section']
    with pytest.raises(RepairError, match='the site does not have the copy'):
        recover_item(folder, 'news', past)


def test_a_parent_need_not_belong_to_the_root_of_its_database(database: Database) -> None:
    """Another database may refer to it."""
    folder = OOBTree({'news': Page(title='news')})
    database.connection.add(folder)
    database.commit()
    past = database.now()
    del folder['news']
    database.commit()
    assert recover_item(folder, 'news', past).title == 'news'


class Failing(PersistentMapping):
    """Each insertion raises one of the `errors`."""

    errors: list[Exception] = []

    def __setitem__(self, name: str, item: Any) -> None:
        if self.errors:
            raise self.errors.pop(0)
        super().__setitem__(name, item)


@pytest.mark.parametrize('error, raised', [(TimelineChanged, TimelineChanged),
                                           (SnapshotExpired, RepairError)])
def test_a_recovery_is_not_repeated_after_a_restore_or_a_pack(database: Database, error: Any,
                                                              raised: Any) -> None:
    folder = database.add(Failing(news=Page()))
    past = database.now()
    del folder['news']
    database.commit()
    Failing.errors = [error()]
    with pytest.raises(raised):
        recover_item(folder, 'news', past)
    assert 'news' not in database.tree()


def test_a_reference_to_a_replaced_parent_leads_to_its_successor(database: Database) -> None:
    site = database.add(OOBTree({'section': Tree()}))
    section = site['section']
    section.__name__ = 'section'
    folder = section['folder'] = Tree({'news': Page(section=section)})
    folder.__parent__ = section
    database.commit()
    past = database.now()
    folder.__parent__ = site['section'] = Tree(folder=folder)
    site['section'].__name__ = 'section'
    del folder['news']
    database.commit()
    assert recover_item(folder, 'news', past).section is site['section']


@pytest.mark.parametrize('is_spoiled', [False, True])
def test_a_warning_names_live_objects_that_have_changed(
        database: Database, caplog: pytest.LogCaptureFixture, is_spoiled: bool) -> None:
    order = database.connection.root.indexed = Page(total=100)
    tree = database.add(OOBTree({'orders': OOBTree({1: order})}))
    past = database.now()
    del tree['orders']
    if is_spoiled:
        order.total = 0
    database.commit()
    assert recover_item(tree, 'orders', past)[1] is order
    warning = '1 live objects that have changed since, such as 0x' + order._p_oid.hex()
    assert (warning in caplog.text) is is_spoiled


def test_wrong_arguments_are_explained(database: Database) -> None:
    tree = database.add(OOBTree())
    with pytest.raises(RepairError, match=r'such as connection.root\(\)'):
        recover_item(database.connection.root, 'news', database.now())
    with pytest.raises(RepairError, match='give the tid of the deletion'):
        recover_item(tree, 'news', None)
    with pytest.raises(RepairError, match='a tid without quotes'):
        recover_item(tree, 'news', hex(database.now()))


class Outdated(Page):
    """Its class no longer accepts its stored state."""

    def __setstate__(self, state: Any) -> None:
        raise TypeError('this state is of an older version')


def test_objects_around_the_item_need_not_be_loadable(database: Database) -> None:
    site = database.add(Outdated(tool=Outdated()))
    folder = site.folder = PersistentMapping(news=Page(tool=site.tool))
    folder.__parent__ = site
    database.commit()
    past = database.now()
    del folder['news']
    database.commit()
    assert recover_item(folder, 'news', past).tool is site.tool
