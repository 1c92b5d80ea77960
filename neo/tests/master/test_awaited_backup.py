"""A cluster that the installer of NEO 2.9 has created beside the site's backup."""
from typing import Any

import pytest

from neo.protocol.packets import DescribeIds, Error, KeepNotes, ResumePolicies, Settle
from neo.protocol.types import Member, Note

from ..advice import advised
from ..ctl.prepared import command_of
from .conversation import Conversation, Party, grant, table, write, write_all
from .test_truncation import told

# As that release has stored them.
REPORTED = Note('earlier backup', 0, 0, (0,), ('db3', '/srv/backup/main'))
CONFIRMED = REPORTED._replace(term=2, numbers=(2,))
ENDED = Note('earlier backup', 2, 1, (), ())
TID = 1 << 56


def upgraded(note: Note, last_tid: int = 0, **changes: Any) -> tuple[Conversation, Party]:
    talk = Conversation()
    storage = talk.storage(id='S1', identity=b'\1' * 16, cluster_id=b'c' * 16, history=b'h' * 16,
                           term=3)
    storage.say(KeepNotes((note,)))
    members = (Member('S1', storage.identity, '', None, True),)
    grant(storage, table('S1')._replace(**changes), members, last_tid, told=told(last_tid),
          history=b'h' * 16)
    write(storage)
    storage.reply(Settle, last_tid)
    return talk, storage


def refusal(talk: Conversation, **claims: str) -> str:
    client = talk.client(**claims)
    return '' if client.id else str(client.take(Error)[0].message)


@pytest.mark.parametrize('note, last_tid, is_restoring, is_refused', [
    pytest.param(REPORTED, 0, False, True, id='just created'),
    pytest.param(CONFIRMED, 0, False, True, id='empty'),
    pytest.param(CONFIRMED, TID, True, True, id='half restored'),
    pytest.param(CONFIRMED, TID, False, False, id='restored'),
    pytest.param(REPORTED, TID, True, False, id='a replaced machine'),
    pytest.param(ENDED, 0, False, False, id='accepted')])
def test_applications_wait_for_the_site(note: Note, last_tid: int, is_restoring: bool,
                                        is_refused: bool) -> None:
    talk, _ = upgraded(note, last_tid, restoring=is_restoring)
    assert bool(refusal(talk)) == is_refused
    assert not refusal(talk, database='worker')


def test_a_person_begins_a_new_site() -> None:
    talk, storage = upgraded(CONFIRMED)
    why = refusal(talk)
    assert '/srv/backup/main on db3' in why
    admin = talk.admin()
    admin.say(DescribeIds())
    assert [job.text for job in admin.take(DescribeIds.Answer)[0].jobs] == [why]

    admin.say(ResumePolicies(False, None))
    assert refusal(talk)
    command = command_of(*advised(why, 'migrate one, run `neoctl resume --accept-data`'))
    admin.say(ResumePolicies(False, None, command.accept_data))
    write_all(storage)
    assert not refusal(talk)
