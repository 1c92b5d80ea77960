"""A release of ZODB or RelStorage that lacks a private name is refused before a copy begins."""
import ast
from pathlib import Path
from typing import Any

import pytest
from ZODB.FileStorage.format import FileStorageFormatter

from ...copying import private_names
from ...history.errors import MigrationError
from .endpoints import file_source, uri_source
from .stores import Store

OF_NAMED_TUPLES = {'_asdict', '_fields', '_make', '_replace'}


def test_each_name_in_use_is_checked() -> None:
    used = set()
    for path in Path(private_names.__file__).parent.rglob('*.py'):
        for node in ast.walk(ast.parse(path.read_text())):
            if not isinstance(node, ast.Attribute) or not node.attr.startswith('_'):
                continue
            is_own = ast.unparse(node.value) in ('self', 'cls', 'super()')
            if not is_own and not node.attr.endswith('__'):
                used.add(node.attr)
    checked = {name.partition('.')[0] for name in (
        *private_names.FILE_STORAGE, *private_names.FILE_ITERATOR, *private_names.TRANSACTION,
        *private_names.RECORD_ITERATOR, *private_names.INDEX, *private_names.RELSTORAGE)}
    assert used - OF_NAMED_TUPLES == checked


def test_another_zodb(source: str, monkeypatch: Any) -> None:
    private_names.check_filestorage.cache_clear()
    monkeypatch.delattr(FileStorageFormatter, '_read_txn_header')
    with pytest.raises(MigrationError, match=r'ZODB \S+ has no FileStorage._read_txn_header'):
        file_source(source)


@pytest.mark.release
def test_another_relstorage(tmp_path: Path, monkeypatch: Any) -> None:
    from relstorage.adapters.mover import AbstractObjectMover
    with Store('sqlite', tmp_path) as store:
        store.start_site()
        monkeypatch.delattr(AbstractObjectMover, 'load_revision')
        with pytest.raises(MigrationError, match=r'RelStorage \S+ has no .*load_revision'):
            uri_source(store.uri)
