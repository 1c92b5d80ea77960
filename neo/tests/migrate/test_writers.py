"""What a Zope file, the environment and PostgreSQL's sessions say about the writers of a site."""
import os
import time
from pathlib import Path

import pytest

from ...copying.zodb.uris import BackendSettings
from ...copying.zodb.writers import (LISTED, WRITING, Session, may_have_older_file,
                                     relstorage_writers)

FROZEN = BackendSettings('zope.conf', is_read_only=True, names_variable=True,
                         renames_sessions=False)
OF_IMAGE = FROZEN._replace(is_read_only=False)
OWN = OF_IMAGE._replace(names_variable=False)
READER = Session(1, 'RS: Load', '10.0.0.1', 5)
WRITER = Session(2, WRITING, None, None)
POOLER = Session(3, '', None, None)
ADD_LINE = 'restart all backends with RELSTORAGE_READ_ONLY=on'
DEPLOY = 'Deploy all backends with RELSTORAGE_READ_ONLY=on'


@pytest.mark.parametrize('backend, variable, sessions, ending', [
    (FROZEN, 'on', None, ''),
    (FROZEN, 'on', [READER], ''),
    (FROZEN, 'on', [READER, WRITER], 'pg_terminate_backend(2);`'),
    (OF_IMAGE, '', [], DEPLOY),
    (OF_IMAGE, 'off', [], DEPLOY),
    (OF_IMAGE, 'on', [], ADD_LINE),
    (OWN, 'on', [], ADD_LINE),
    (OWN, 'off', [], ADD_LINE),
    (OWN, '', None, '`read-only true` is enough'),
    (OWN, '', [POOLER], ''),
    (OWN._replace(renames_sessions=True), '', [POOLER], 'pg_terminate_backend(3);`'),
    (OWN, '', [READER], 'pg_terminate_backend(1);`'),
    (OWN, '', [], ''),
])
def test_the_obstacle(backend: BackendSettings, variable: str, sessions: list[Session] | None,
                      ending: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv('RELSTORAGE_READ_ONLY', variable)
    obstacle = relstorage_writers(backend, sessions)
    assert obstacle.endswith(ending) and bool(obstacle) == bool(ending)


def test_a_long_list_of_sessions_is_cut() -> None:
    sessions = [WRITER._replace(pid=pid) for pid in range(1, LISTED + 2)]
    assert 'session %d; and 1 more.' % LISTED in relstorage_writers(FROZEN, sessions)
    assert 'more' not in relstorage_writers(FROZEN, sessions[1:])


def test_only_a_session_from_before_the_change_may_have_the_older_file(tmp_path: Path) -> None:
    path = tmp_path / 'zope.conf'
    path.touch()
    changed = time.time() - 3600
    os.utime(path, (changed, changed))
    backend = FROZEN._replace(path=str(path))
    newer = READER._replace(age=60.0)
    assert not may_have_older_file(backend, [newer, WRITER])        # PostgreSQL hides its age
    assert may_have_older_file(backend, [newer, READER._replace(age=7200.0)])
