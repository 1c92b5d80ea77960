"""When applications are kept out of a cluster, because a storage reports an earlier backup."""
from typing import Any

import pytest

from neo.cluster.notes.declared import EARLIER_BACKUP
from neo.cluster.table.earlier_backup import IMPORTER, EarlierBackup
from neo.protocol.packets import (AdoptFacts, DescribeIds, Error, FindLast, Finish, KeepNotes,
                                  RemoveAbove, ReportMigration, ResumePolicies, Settle, Truncate,
                                  WriteTable)
from neo.protocol.types import Cut, Imported, Member, Note

from neo.storage.notes import note_of_file
from .conversation import Conversation, begin, finish, grant, lock, table, write, write_all
from .test_truncation import recovered, told

REPORTED = note_of_file(EarlierBackup('db3', '/srv/backup/main').file_content())
TID = 1 << 56


class NewCluster:

    def __init__(self) -> None:
        self.talk = Conversation(autostart=1, partitions=2)
        self.storage = self.talk.storage()
        self.storage.say(KeepNotes((REPORTED,)))
        grant(self.storage)
        self.sent_at_creation = [type(packet) for packet, _ in self.storage.heard]
        write(self.storage)
        self.storage.reply(Settle, 0)
        self.admin = self.talk.admin()
        self.importer = self.talk.client(name='pid 1 at db3' + IMPORTER)

    def order(self, sender: Any, packet: Any) -> None:
        sender.say(packet)
        write_all(self.storage)

    def import_transaction(self) -> None:
        finish(self.importer, begin(self.importer), [self.storage], imposed=(Imported(TID, (0,)),))
        lock(self.storage)
        self.importer.take(Finish.Answer)

    def empty(self) -> None:
        self.admin.say(Truncate(0))
        if self.storage.hears(FindLast):
            self.storage.reply(FindLast, 0)
        written = write(self.storage).table
        recovered(self.talk, [self.storage], written, TID, written.cuts[-1].former)
        self.storage.reply(RemoveAbove, 0)
        write_all(self.storage)


def refusal(talk: Conversation, **claims: str) -> str:
    client = talk.client(**claims)
    return '' if client.id else str(client.take(Error)[0].message)


def test_only_applications_that_may_write_are_refused() -> None:
    new = NewCluster()
    why = refusal(new.talk)
    assert '`neoctl restore --in-place` on db3' in why and '`neoctl resume --accept-data`' in why
    assert new.importer.id
    for label in 'worker', 'read-only backup', 'read-only application':
        assert not refusal(new.talk, database=label)
    new.admin.say(DescribeIds())
    assert [job.text for job in new.admin.take(DescribeIds.Answer)[0].jobs] == [why]


def test_the_note_is_sent_before_the_first_table() -> None:
    sent = NewCluster().sent_at_creation
    assert sent.index(KeepNotes) < sent.index(WriteTable)


def test_a_person_begins_a_new_site() -> None:
    new = NewCluster()
    new.order(new.admin, ResumePolicies(False, None))
    assert refusal(new.talk) in new.admin.take(ResumePolicies.Answer)[0].message
    new.order(new.admin, ResumePolicies(True, None, True))
    assert refusal(new.talk)
    new.order(new.admin, ResumePolicies(False, None, True))
    assert 'mv -T /srv/backup/main ' in new.admin.last(ResumePolicies.Answer)[0].message
    new.storage.say(KeepNotes((REPORTED,)))     # the installer's file stays
    assert not refusal(new.talk)


@pytest.mark.parametrize('finishes', [True, False])
@pytest.mark.parametrize('start, end', [
    (AdoptFacts(0, 0, 0, True), AdoptFacts(0, 0, 0, False)),
    (ReportMigration(False), ReportMigration(True))], ids=['restore', 'migration'])
def test_applications_wait_for_complete_data(start: Any, end: Any, finishes: bool) -> None:
    new = NewCluster()
    new.order(new.importer, start)
    new.import_transaction()
    assert 'has not finished' in refusal(new.talk)
    if finishes:
        new.order(new.importer, end)
        assert not refusal(new.talk)
    new.empty()
    assert new.admin.take(Truncate.Answer)
    assert bool(refusal(new.talk)) != finishes


def cut_in(term: int) -> Cut:
    return Cut(b'f' * 16, b'h' * 16, 0, TID, (), term, 0)


CONFIRMED = REPORTED._replace(term=2, numbers=(2,))


@pytest.mark.parametrize('note, last_tid, changes, is_refused', [
    (REPORTED, 0, {}, True),
    (CONFIRMED, 0, {}, True),
    (REPORTED, TID, {}, False),
    (REPORTED, TID, {'restoring': True}, False),
    (REPORTED, 0, {'cuts': (cut_in(2),)}, False),
    (CONFIRMED, TID, {}, False),
    (CONFIRMED, 0, {'cuts': (cut_in(3),)}, False),
], ids=['a failover during the creation', 'a failover', 'a replaced machine',
        'a replaced machine during a restore', 'a replaced machine after a truncation',
        'an older primary has taken commits', 'an older primary has removed its commits'])
def test_the_next_primary(note: Note, last_tid: int, changes: dict[str, Any],
                          is_refused: bool) -> None:
    talk = Conversation()
    storage = talk.storage(id='S1', identity=b'\1' * 16, cluster_id=b'c' * 16, history=b'h' * 16,
                           term=3)
    storage.say(KeepNotes((note,)))
    members = (Member('S1', storage.identity, '', None, True),)
    grant(storage, table('S1')._replace(**changes), members, last_tid, told=told(last_tid),
          history=b'h' * 16)
    write(storage)
    storage.reply(Settle, last_tid)
    assert bool(refusal(talk)) == is_refused
    assert bool(talk.node.notes.read(EARLIER_BACKUP)) == is_refused
