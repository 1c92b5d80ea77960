"""The primary chooses the neoserver that writes a backup, and keeps the cluster's claims."""
from neo.cluster.notes.declared import WRITER_CLAIMS, NotedClaim
from neo.master.serving.history.backup_turns import BackupTurns
from neo.protocol.limits import WRITER_TURN
from neo.protocol.packets import ClaimBackup, ConfirmTerm, KeepNotes, ReserveOids
from neo.protocol.types import TurnRequest, WriterClaim

from .conversation import running
from .test_hand_over import primary

NONE, ASK, INSIST, RELEASE = TurnRequest


def claim(beat):
    return WriterClaim('site', beat, 'token %d' % beat, 'token %d' % (beat + 1), '')


def ask(admin, member, request, saved=(), key='site'):
    admin.say(ClaimBackup(member, key, request, saved, None))
    return admin.take(ClaimBackup.Answer)[0]


def successor(talk):
    master = talk.node
    return BackupTurns(master, master.members, master.notes, master.serving.confirmation,
                       master.serving.oids.flush)


def test_one_member_has_the_turn_until_it_is_silent_or_a_command_needs_it():
    talk, _ = running()
    admin = talk.admin()
    assert not talk.node.serving.backup_turns.is_wanted('site')
    assert ask(admin, 'one', NONE).holder == ''
    assert ask(admin, 'one', ASK).holder == 'one'
    assert ask(admin, 'two', ASK, key='another site').holder == 'two'
    assert not ask(admin, 'one', ASK).is_wanted
    assert ask(admin, 'two', NONE).is_wanted and ask(admin, 'one', ASK).is_wanted
    assert not ask(admin, 'two', NONE, key='another site').is_wanted
    assert [ask(admin, 'two', request).holder for request in (ASK, RELEASE)] == ['one', 'one']
    assert ask(admin, 'two', INSIST).holder == 'two'
    assert ask(admin, 'two', RELEASE).holder == ''
    ask(admin, 'two', ASK)
    turns = talk.node.serving.backup_turns
    talk.node.now += WRITER_TURN - 1
    assert turns.holder('site') == 'two'
    talk.node.now += 1
    assert turns.holder('site') == ''


def test_a_token_is_confirmed_only_once_the_storages_and_a_quorum_have_it():
    talk, storages, *masters = primary()
    admin = talk.admin()
    admin.say(ClaimBackup('one', 'site', ASK, (), claim(5)))
    for storage in storages:
        assert not admin.hears(ClaimBackup.Answer)
        assert [type(packet) for packet, _ in storage.heard][-2:] == [KeepNotes, ReserveOids]
        while storage.hears(ReserveOids):
            storage.reply(ReserveOids, 10 ** 9)
    assert not admin.hears(ClaimBackup.Answer)
    for voter in *storages, *masters:
        if voter.hears(ConfirmTerm):
            voter.reply(ConfirmTerm, True)
    assert admin.take(ClaimBackup.Answer)[0].claims == (claim(5),)
    assert successor(talk).claims == (claim(5),)
    assert successor(talk).holder('site') == 'one'


def test_any_member_reports_its_volume_but_only_the_holder_makes_a_claim():
    talk, _ = running()
    admin = talk.admin()
    assert ask(admin, 'one', ASK, (claim(5),)).claims == (claim(5),)
    admin.say(ClaimBackup('two', 'site', ASK, (claim(6),), claim(7)))
    assert admin.take(ClaimBackup.Answer)[0].claims == (claim(6),)
    assert ask(admin, 'one', NONE, (claim(5),)).claims == (claim(6),)


def test_a_lone_server_has_its_turn_at_once_under_a_new_name():
    talk, _ = running()
    talk.node.notes.put(WRITER_CLAIMS, NotedClaim(*claim(5), 'old name'),
                        NotedClaim('', 1, 'damaged', '', '', ''))
    assert successor(talk).holder('site') == ''
    assert successor(talk).claims == (claim(5),)


def test_the_answer_says_whether_the_primary_admits_applications():
    talk, _ = running()
    admin = talk.admin()
    assert ask(admin, 'one', NONE).is_serving
    talk.node.refusal = 'the backup is being looked at'
    assert not ask(admin, 'one', NONE).is_serving
