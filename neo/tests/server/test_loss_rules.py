"""What counts after the loss of volumes, if several servers have something left."""
import pytest

from ...server.members.membership import has_every_copy
from ...server.members.survivors import FORCE, RESTORE, advice_after_loss
from .test_membership import member, old, view
from .test_survivors import EMPTY, survivor


@pytest.mark.parametrize('copies', [2, 3])
def test_one_volume_has_everything_only_with_three_copies(copies: int) -> None:
    members = view(old('a', copies=copies), member('b'), member('c'))
    assert has_every_copy(members) == (copies == 3)


def test_the_latest_volume_is_compared_with_the_backup() -> None:
    states = {'a': survivor(last_commit=40, last_saved=45), 'b': survivor(last_saved=45)}
    text = advice_after_loss(states, 'a')
    assert text.startswith('The volume of b ') and text.endswith(FORCE)


def test_the_volume_of_a_new_cluster_is_no_survivor() -> None:
    states = {'a': EMPTY._replace(last_commit=70, last_saved=60), 'c': survivor(last_saved=60)}
    assert advice_after_loss(states, 'c').endswith(RESTORE)
