"""The beginning and the end of a bulk load on MariaDB."""
from typing import Any

from ..needs import need


def begin_mysql_load(engine: Any, run_size: int) -> None:
    need('MariaDB instead of MySQL', engine._server.kind == 'MariaDB')
    assert engine.defer_index(1, run_size)
    engine.commit()
    engine._job.join()
    assert engine._job.error is None


def end_mysql_load(engine: Any) -> str:
    """Return the obstacle, if there is one."""
    while engine.index_deferred:
        if engine.build_index(1) is None:
            return str(engine.index_obstacle)
        engine.commit()
    return ''
