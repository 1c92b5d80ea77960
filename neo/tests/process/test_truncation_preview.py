"""What `neoctl truncate` says that it would remove."""
import pty
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from neo.cluster.ids import moment, tid_at, tid_text
from neo.cluster.monitoring.health import BACKUP_CHECK
from neo.cluster.monitoring.summary import Nothing
from neo.commands import truncate
from neo.commands.base.connection import Connection, master_addresses
from neo.commands.truncate import Removal, as_options, loss_of
from neo.protocol.packets import DescribeCluster
from neo.protocol.types import Backup, BackupAge, ClockGap, ClusterState, JobProblem

from ..ctl.prepared import command_of, connection
from ..daemons import DEADLINE, Cluster, wait_for

FIRST, SECOND, LAST = TIDS = [tid_at(1e9 + second) for second in range(3)]
CLIENTS = Connection(None, DEADLINE, {})        # these functions ask no admin node


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster(admin=True) as cluster:
        transactions = [(tid, ' ', b'', b'', b'', [(0, b'root', None)]) for tid in TIDS]
        list(cluster.client().import_transactions([transactions]))
        cluster.wait_running()
        yield cluster


@pytest.fixture
def description(cluster: Cluster) -> Any:
    def from_primary() -> Any:
        found = cluster.describe()
        return found if found.last_tid == LAST else None
    return wait_for(from_primary, 'the admin node reports the last transaction')


def changed(description: Any, **changes: Any) -> Any:
    values = dict(zip(description.fields, description.values()))
    return type(description)(**values | changes)


def packed(description: Any, tid: int) -> Any:
    return changed(description, table=description.table._replace(packed=tid))


def survey(description: Any, tid: int, most: int | None = None) -> Removal:
    return truncate.survey(CLIENTS, description, tid, most)


def loss(description: Any, tid: int) -> str:
    return loss_of(CLIENTS, description, tid)


def test_only_masters_with_an_address_are_listed(cluster: Cluster, description: Any) -> None:
    unknown = [node._replace(address=None) for node in description.nodes]
    description = changed(description, nodes=[*description.nodes, *unknown])
    assert master_addresses(description) == cluster.masters


@pytest.mark.parametrize('state', [
    {'primary': None}, {'nodes': ()}, {'table': None, 'state': ClusterState.RECOVERING}])
def test_the_preview_does_not_wait_for_a_cluster_that_may_never_serve(
        description: Any, state: dict[str, Any]) -> None:
    with pytest.raises(Nothing, match='nodes are missing'):
        survey(changed(description, reason='nodes are missing', **state), 0)


@pytest.mark.parametrize('state', [{'table': None}, {'state': ClusterState.RECOVERING}])
def test_the_preview_tries_a_cluster_that_is_about_to_serve(
        description: Any, state: dict[str, Any]) -> None:
    assert survey(changed(description, **state), 0).number == 3


def test_the_transactions_after_the_tid_are_counted(description: Any) -> None:
    found = survey(description, FIRST)
    assert found.text() == (
        '2 transactions would be removed, from %s to %s' % (tid_text(SECOND), tid_text(LAST)))
    assert found.data() == {'transactions': 2,
                            'first_tid': '%#018x' % SECOND, 'first_time': moment(SECOND),
                            'last_tid': '%#018x' % LAST, 'last_time': moment(LAST)}


def test_the_count_has_a_limit(description: Any) -> None:
    assert survey(description, 0, most=2).text().startswith('more than 2 transactions would')


def test_nothing_follows_the_last_transaction(description: Any) -> None:
    found = survey(description, LAST)
    assert found.text() == (
        'nothing would be removed: there is no transaction after ' + tid_text(LAST))
    assert not any(found.data().values())


def test_an_empty_cluster_has_nothing_to_remove() -> None:
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        description = cluster.describe()
        assert survey(description, FIRST).number == 0
        assert survey(description, 0).text() == 'nothing would be removed: there is no transaction'


def test_a_tid_before_the_first_transaction_is_refused(description: Any) -> None:
    with pytest.raises(Nothing, match='everything would be removed'):
        survey(description, FIRST - 1)


def test_a_tid_in_packed_history_is_refused(description: Any) -> None:
    description = packed(description, SECOND)
    assert survey(description, SECOND).number == 1
    assert survey(description, 0).number == 3
    with pytest.raises(Nothing, match='no longer exists'):
        survey(description, FIRST)


def test_consent_is_needed_unless_the_primary_will_remove_nothing(description: Any) -> None:
    description = packed(description, SECOND)
    assert loss(description, 0).startswith('all data will be permanently removed.')
    assert loss(description, FIRST) == ''
    assert loss(description, SECOND).splitlines()[0] == (
        'all transactions after %s will be permanently removed. The last transaction is %s.'
        % (tid_text(SECOND), tid_text(LAST)))
    assert loss(description, LAST) == ''


@pytest.mark.parametrize('state', [
    {'state': ClusterState.RECOVERING}, {'protocols': ()}, {'table': None}])
def test_consent_is_needed_if_the_last_transaction_is_unknown(
        description: Any, state: dict[str, Any]) -> None:
    unknown = changed(description, last_tid=0, **state)
    assert loss(unknown, 0) == ('all data will be permanently removed.\n'
                                'Warning: it is unknown which commits a backup has.')


def test_the_commits_that_no_backup_has_are_named(cluster: Cluster, description: Any) -> None:
    def backed_up(tid: int, **changes: Any) -> Any:
        return changed(description, backup=BackupAge(Backup(tid, 0.0), 0, 0), **changes)

    after_second = 'the commits after %s, up to %s' % (tid_text(SECOND), tid_text(LAST))
    assert after_second in loss(backed_up(SECOND), 0)
    assert after_second in loss(backed_up(FIRST), SECOND)
    assert 'backup' not in loss(backed_up(LAST), 0)
    failed = JobProblem(BACKUP_CHECK, 'the check has failed')
    assert failed.text in loss(backed_up(LAST, jobs=[failed]), 0)
    rolled_back = BackupAge(None, 0, 0, 'it was rolled back')
    assert rolled_back.obsolete in loss(changed(description, backup=rolled_back), 0)
    said, _ = cluster.ctl('truncate', '-n', hex(SECOND))
    assert 'no backup is known to have ' + after_second in said


def test_a_terminal_shows_the_count_and_how_to_make_a_copy(description: Any) -> None:
    screen, device = pty.openpty()
    with open(screen), open(device, 'w') as terminal, pytest.MonkeyPatch.context() as streams:
        for name in 'stdin', 'stdout', 'stderr':
            streams.setattr(sys, name, terminal)
        text = loss(description, FIRST)
    assert '2 transactions would be removed' in text
    assert 'neomigrate -s' in text


def test_the_copy_gets_the_credentials_that_are_in_use() -> None:
    assert as_options({'ca': None, 'secret_file': 'secret'}) == ['--secret-file', 'secret']


@pytest.mark.parametrize('gap, time, is_refused', [
    (ClockGap(FIRST, LAST, 600, 0, False), 601.5, True),
    (ClockGap(FIRST, LAST, 600, 0, False), 1, True),
    (ClockGap(FIRST, LAST, 0, 600, False), -598.5, True),
    (ClockGap(FIRST, LAST, 600, 0, False), .5, False),      # no commit is between the readings
    (ClockGap(FIRST, LAST, 600, 0, False), 603, False),
    (ClockGap(FIRST, SECOND, 600, 0, False), 2, False)])    # a later commit has the right time
def test_a_time_within_a_clock_gap(description: Any, gap: ClockGap, time: float,
                                   is_refused: bool) -> None:
    description = changed(description, clock_gaps=(gap,))
    if is_refused:
        with pytest.raises(Nothing, match='NEO cannot know the state'):
            truncate.check_clock(CLIENTS, description, tid_at(1e9 + time))
    else:
        truncate.check_clock(CLIENTS, description, tid_at(1e9 + time))


def test_a_clock_gap_concerns_times_and_no_tids(description: Any) -> None:
    description = changed(description, clock_gaps=(ClockGap(FIRST, LAST, 600, 0, False),))

    def prepare(point: str) -> None:
        command = command_of('truncate', point)
        command.cluster = connection(lambda request: description, DEADLINE)
        command.prepare()
    prepare(hex(SECOND))
    with pytest.raises(Nothing, match='NEO cannot know the state'):
        prepare('1000000001.0')


def test_a_gap_counts_if_the_cluster_has_started_during_the_question(description: Any) -> None:
    """The warning advises a restart, and only a serving primary names the gaps."""
    answers = [changed(description, state=ClusterState.RECOVERING)]
    command = command_of('truncate', '1000000001.0')

    def answer(request: Any) -> Any:
        assert type(request) is DescribeCluster, 'it has truncated'
        return answers[-1]
    command.cluster = connection(answer, DEADLINE)
    command.prepare()
    answers.append(changed(description, clock_gaps=(ClockGap(FIRST, LAST, 600, 0, False),)))
    with pytest.raises(Nothing, match='NEO cannot know the state'):
        command.run()
