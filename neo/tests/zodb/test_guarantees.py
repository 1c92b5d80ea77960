"""The isolation level that docs/guarantees.md promises."""
from contextlib import closing
from typing import Any

import pytest
import ZODB
from persistent import Persistent
from transaction import TransactionManager
from ZODB.POSException import ReadConflictError

from ..daemons import Cluster
from ..pages import text

EXAMPLE = text('guarantees.md').partition('```python\n')[2].partition('```')[0]


class Doctor(Persistent):
    on_call = True


@pytest.mark.parametrize('protected', [False, True])
def test_read_current_prevents_write_skew(cluster: Cluster, protected: bool) -> None:
    example: dict[str, Any] = {}
    exec(EXAMPLE if protected else EXAMPLE.replace('connection.readCurrent', 'id'), example)
    with closing(ZODB.DB(cluster.client())) as one, closing(ZODB.DB(cluster.client())) as other:
        with one.transaction() as connection:
            connection.root.alice, connection.root.bob = Doctor(), Doctor()
        first, second = one.open(TransactionManager()), other.open(TransactionManager())
        second.transaction_manager.begin()
        example['go_off_call'](first, first.root.alice, first.root.bob)
        first.transaction_manager.commit()
        example['go_off_call'](second, second.root.bob, second.root.alice)
        if protected:
            with pytest.raises(ReadConflictError):
                second.transaction_manager.commit()
            second.transaction_manager.abort()
        else:
            second.transaction_manager.commit()
        with one.transaction() as connection:
            assert not connection.root.alice.on_call
            assert connection.root.bob.on_call == protected
