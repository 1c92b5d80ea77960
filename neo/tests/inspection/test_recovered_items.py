"""The recovery of a deleted item does not pass off an incomplete copy as whole."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from BTrees.OOBTree import OOBTree
from ZODB.blob import Blob

from neo.client.repairs import RepairError, recover_item

from .site import Page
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
