"""Who writes the backup, case by case.  test_writer_lives.py has the cases in sequence."""
from dataclasses import replace

import pytest

from ...cluster.writer_claims import ALIVE, OUTDATED, SERVED, merged
from ...protocol.limits import MAX_WRITER_CLAIMS
from ...protocol.types import WriterClaim
from ...server.backups.right_to_write import (NEXT_BEAT, SILENCE, Data, Decision, Facts, Record,
                                              Turn, Verdict, decide, is_own, next_beat)

TENURE = 'a' * 16
FRESH = 'f' * 16 + 'e' * 16


def token(number, tenure=TENURE):
    return '%s%016d' % (tenure, number)


def claim(beat):
    return WriterClaim('site', beat, token(beat), token(beat + 1), '')


def verdict(first, rival, beat=4):
    return claim(beat)._replace(token=first, rival=rival)


RECORD = Record('site', 7, token(7), written=1000)
PRODUCTION = Facts(RECORD, claim(6), Data.ALL, watched=SILENCE)
SNAPSHOT = replace(PRODUCTION, claim=claim(4))
WATCHING = replace(SNAPSHOT, claim=verdict(OUTDATED, RECORD.token))
STRANGER = replace(PRODUCTION, claim=None)
NO_RECORD = replace(PRODUCTION, record=None)
STOPPED = RECORD._replace(has_stopped=True)
FIRST_SIGHT = verdict(OUTDATED, RECORD.token)
FAILED_TAKEOVER = WriterClaim('site', 0, SERVED, FRESH, '')
LEFT_BEHIND = WriterClaim('site', 0, OUTDATED, '', ALIVE)
KEPT_SERVING = LEFT_BEHIND._replace(token=SERVED)

CASES = [
    # The same cluster.
    (PRODUCTION, {}, Verdict.WRITE),
    (PRODUCTION, {'claim': claim(7)}, Verdict.WRITE),
    (PRODUCTION, {'claim': claim(50)}, Verdict.WRITE),          # the backup is from a mirror
    (PRODUCTION, {'watched': 0, 'record': STOPPED}, Verdict.WRITE),
    (PRODUCTION, {'watched': 4}, Verdict.WAIT, NEXT_BEAT - 4),
    (PRODUCTION, {'watched': NEXT_BEAT}, Verdict.WRITE),
    (PRODUCTION, {'turn': Turn.OTHER}, Verdict.WAIT),
    (PRODUCTION, {'data': Data.UNSETTLED}, Verdict.WRITE),
    (PRODUCTION, {'data': Data.NOT_BEGUN}, Verdict.WRITE),
    (PRODUCTION, {'data': Data.UNKNOWN}, Verdict.UNDECIDED),
    (PRODUCTION, {'data': Data.OF_OTHER_CLUSTER}, Verdict.FOREIGN),
    (PRODUCTION, {'data': Data.OF_OTHER_CLUSTER, 'is_new': True}, Verdict.WRITE),
    (PRODUCTION, {'claim': WriterClaim('site', 5, SERVED, token(7), '')}, Verdict.WRITE),
    (PRODUCTION, {'claim': claim(7), 'may_be_other_disk': True}, Verdict.WRITE),
    (PRODUCTION, {'claim': claim(8), 'may_be_other_disk': True}, Verdict.FOREIGN),
    # It has once been started beside a clone of its backup.
    (PRODUCTION, {'claim': verdict(OUTDATED, ALIVE, 6)}, Verdict.WRITE),
    (PRODUCTION, {'claim': verdict(OUTDATED, ALIVE, 7)}, Verdict.WRITE),
    # A snapshot.
    (SNAPSHOT, {}, Verdict.TAKE_OVER, 0, FIRST_SIGHT),
    (SNAPSHOT, {'watched': 20}, Verdict.WATCH, SILENCE - 20, FIRST_SIGHT),
    (SNAPSHOT, {'watched': 0, 'record': STOPPED}, Verdict.WATCH, SILENCE, FIRST_SIGHT),
    (SNAPSHOT, {'watched': 0, 'is_serving': True}, Verdict.FOREIGN, SILENCE,
     verdict(SERVED, RECORD.token)),
    (WATCHING, {}, Verdict.TAKE_OVER),
    (SNAPSHOT, {'turn': Turn.OTHER}, Verdict.WATCH),
    (SNAPSHOT, {'is_new': True}, Verdict.FOREIGN),
    # It lacks commits, or nobody can tell.
    *[(SNAPSHOT, {'data': data}, Verdict.OUTDATED, 0, FIRST_SIGHT)
      for data in Data if data is not Data.ALL],
    (PRODUCTION, {'data': Data.LACKING}, Verdict.OUTDATED, 0,
     WriterClaim('site', 6, OUTDATED, '', RECORD.token)),
    (WATCHING, {'data': Data.LACKING}, Verdict.OUTDATED),
    (WATCHING, {'data': Data.LACKING, 'is_serving': True}, Verdict.FOREIGN, 0,
     verdict(SERVED, RECORD.token)),
    # A copy that has seen production write.
    (SNAPSHOT, {'has_changed': True}, Verdict.OUTDATED, 0, verdict(OUTDATED, ALIVE)),
    (WATCHING, {'record': RECORD._replace(token=token(8))}, Verdict.OUTDATED, 0,
     verdict(OUTDATED, ALIVE)),
    (SNAPSHOT, {'claim': verdict(OUTDATED, ALIVE)}, Verdict.OUTDATED),
    (SNAPSHOT, {'claim': verdict(SERVED, ALIVE)}, Verdict.FOREIGN),
    (SNAPSHOT, {'claim': verdict(SERVED, RECORD.token)}, Verdict.TAKE_OVER),
    # A snapshot from before the backup was begun in this place.
    (STRANGER, {'data': Data.LACKING}, Verdict.OUTDATED, 0, LEFT_BEHIND),
    (STRANGER, {'data': Data.OF_OTHER_CLUSTER, 'is_replaced': True}, Verdict.OUTDATED, 0,
     LEFT_BEHIND),
    (STRANGER, {'data': Data.LACKING, 'turn': Turn.OTHER}, Verdict.OUTDATED),
    (STRANGER, {'data': Data.LACKING, 'claim': LEFT_BEHIND}, Verdict.OUTDATED),
    (STRANGER, {'data': Data.LACKING, 'claim': FAILED_TAKEOVER}, Verdict.OUTDATED, 0,
     LEFT_BEHIND._replace(beat=1)),
    (STRANGER, {'data': Data.LACKING, 'is_new': True}, Verdict.FOREIGN),
    (STRANGER, {'data': Data.LACKING, 'is_serving': True}, Verdict.FOREIGN, 0, KEPT_SERVING),
    (STRANGER, {'data': Data.LACKING, 'claim': KEPT_SERVING}, Verdict.FOREIGN),
    (NO_RECORD, {'data': Data.LACKING, 'claim': None}, Verdict.OUTDATED, 0,
     LEFT_BEHIND._replace(site='no record')),
    # Another site.
    (STRANGER, {}, Verdict.FOREIGN),
    (STRANGER, {'data': Data.OF_OTHER_CLUSTER}, Verdict.FOREIGN),
    (STRANGER, {'data': Data.UNSETTLED}, Verdict.FOREIGN),      # it has removed them itself
    (STRANGER, {'claim': FAILED_TAKEOVER}, Verdict.FOREIGN),
    (STRANGER, {'data': Data.NO_SITE}, Verdict.TAKE_OVER),
    (STRANGER, {'data': Data.NO_SITE, 'watched': 0}, Verdict.UNDECIDED, SILENCE),
    (STRANGER, {'data': Data.NO_SITE, 'watched': 0, 'record': STOPPED}, Verdict.TAKE_OVER),
    (STRANGER, {'data': Data.NO_SITE, 'has_changed': True}, Verdict.FOREIGN),
    # The record is missing.
    (NO_RECORD, {'data': Data.NO_SITE}, Verdict.TAKE_OVER),
    (NO_RECORD, {'data': Data.NO_SITE, 'turn': Turn.OTHER}, Verdict.UNDECIDED),
    (NO_RECORD, {'data': Data.UNKNOWN}, Verdict.UNDECIDED),
    (NO_RECORD, {'watched': 0}, Verdict.WAIT, NEXT_BEAT),
    (NO_RECORD, {'watched': NEXT_BEAT, 'data': Data.UNSETTLED}, Verdict.TAKE_OVER),
    (NO_RECORD, {'claim': None}, Verdict.FOREIGN),
    (NO_RECORD, {'is_new': True}, Verdict.FOREIGN),
    (NO_RECORD, {'data': Data.OF_OTHER_CLUSTER}, Verdict.FOREIGN),
    (NO_RECORD, {'claim': verdict(OUTDATED, ALIVE)}, Verdict.FOREIGN),
    (NO_RECORD, {'data': Data.LACKING}, Verdict.OUTDATED, 0, verdict(OUTDATED, ALIVE, 6)),
    (NO_RECORD, {'data': Data.LACKING, 'claim': FIRST_SIGHT}, Verdict.OUTDATED),
    (NO_RECORD, {'data': Data.LACKING, 'claim': FAILED_TAKEOVER}, Verdict.OUTDATED, 0,
     LEFT_BEHIND._replace(site='no record', beat=1)),
    # The place was emptied.
    (NO_RECORD, {'data': Data.NO_SITE, 'saved_in': ''}, Verdict.EMPTIED),
    (NO_RECORD, {'data': Data.NOT_BEGUN, 'saved_in': TENURE}, Verdict.FOREIGN),
    (PRODUCTION, {'saved_in': TENURE}, Verdict.WRITE),
    (PRODUCTION, {'data': Data.NO_SITE, 'saved_in': TENURE}, Verdict.EMPTIED),
    (PRODUCTION, {'data': Data.NOT_BEGUN, 'saved_in': TENURE}, Verdict.EMPTIED),
    (PRODUCTION, {'data': Data.NO_SITE, 'saved_in': 'before a person'}, Verdict.WRITE),
    (STRANGER, {'data': Data.NO_SITE, 'saved_in': 'any'}, Verdict.EMPTIED),
]


@pytest.mark.parametrize('case', CASES)
def test_the_decision(case):
    facts, changes, *expected = case
    assert decide(replace(facts, **changes)) == Decision(*expected)


def test_only_its_own_tenure_is_the_past_of_a_cluster():
    assert not is_own(claim(50), RECORD._replace(token=token(7, 'b' * 16)))
    assert not is_own(claim(6), RECORD._replace(token=token(99)))
    assert not is_own(None, RECORD) and not is_own(claim(7), None)


def test_a_beat_keeps_the_tenure_and_repeats_a_token_that_may_still_arrive():
    noted, record = next_beat(RECORD, claim(6), FRESH)
    assert record == Record('site', 8, TENURE + 'e' * 16)
    assert noted == ('site', 7, RECORD.token, record.token, '')
    assert next_beat(RECORD, noted, token(0)) == (noted, record)


def test_a_beat_ends_a_verdict():
    before = verdict(SERVED, ALIVE, 9)
    noted, _ = next_beat(RECORD, before, FRESH)
    assert merged([before], [noted]) == (noted,)


@pytest.mark.parametrize('before, expected', [
    (None, Verdict.FOREIGN), (claim(4), Verdict.TAKE_OVER), (FIRST_SIGHT, Verdict.TAKE_OVER),
    (verdict(OUTDATED, ALIVE), Verdict.OUTDATED), (verdict(SERVED, ALIVE), Verdict.FOREIGN)])
def test_a_takeover_counts_only_once_the_backup_has_it(before, expected):
    noted, record = next_beat(RECORD, before, FRESH, is_takeover=True)
    assert decide(replace(PRODUCTION, claim=noted)).verdict is expected
    assert decide(replace(PRODUCTION, claim=noted, record=record)).verdict is Verdict.WRITE
    assert merged([noted], filter(None, [before]), wins_tie=True) == (noted,)
    assert record.beat > noted.beat


def test_a_snapshot_whose_takeover_has_failed_does_not_pass_for_the_last_writer():
    noted, _ = next_beat(RECORD, claim(4), FRESH, is_takeover=True)
    assert noted.token == OUTDATED
    assert decide(Facts(None, noted, Data.ALL, watched=SILENCE)).verdict is Verdict.FOREIGN


def test_a_verdict_outranks_what_other_members_have_saved():
    ranked = [claim(3), claim(4), FIRST_SIGHT, verdict(SERVED, RECORD.token),
              verdict(OUTDATED, ALIVE), verdict(SERVED, ALIVE), claim(5)]
    for lower, higher in zip(ranked, ranked[1:]):
        assert merged([lower], [higher]) == merged([higher], [lower], wins_tie=True) == (higher,)
    twin = claim(4)._replace(next_token=FRESH)
    assert merged([claim(4)], [twin]) == (claim(4),)
    assert merged([claim(4)], [twin], wins_tie=True) == (twin,)


def test_the_claim_that_has_not_changed_for_longest_is_forgotten():
    claims = [claim(1)._replace(site=str(number)) for number in range(MAX_WRITER_CLAIMS)]
    kept = merged(claims, [claims[0]._replace(beat=2), claim(1)])
    assert [it.site for it in kept] == [*map(str, range(2, MAX_WRITER_CLAIMS)), '0', 'site']
