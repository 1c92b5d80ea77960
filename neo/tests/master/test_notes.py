"""A primary writes only declared notes, and passes on all that it finds."""
import pytest

from neo.cluster.notes.declared import Flag
from neo.cluster.notes.layout import Declared, Durability
from neo.protocol.packets import KeepNotes
from neo.protocol.types import Note

from .conversation import Desk


@pytest.mark.parametrize('name', ['unknown', 'bypass-slow'])
def test_a_note_that_is_not_in_the_list_cannot_be_written(name: str) -> None:
    stray = Declared(name, Flag, Durability.LAZY, if_lost='Nothing.')
    with pytest.raises(AssertionError, match='is not declared'):
        Desk(1).talk.node.notes.put(stray, Flag())


def test_a_note_of_another_release_reaches_a_new_storage() -> None:
    desk = Desk(1)
    foreign = Note('of a later release', 0, 4, (1, 2), ('text',))
    desk.storages[0].say(KeepNotes((foreign,)))
    sent, _ = desk.newcomer().take(KeepNotes)
    assert foreign in sent.notes
