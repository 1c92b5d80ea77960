"""Admission and the status agree on why applications are kept out."""
from collections.abc import Callable
from typing import Any

import pytest

from neo.cluster.monitoring.health import AWAITED_RESTORE
from neo.protocol.packets import DescribeIds, Error
from neo.protocol.types import RefusalCause
from neo.scripts.daemon.readiness import why_not_ready

from .conversation import Conversation
from .test_in_place import Production
from .test_staging import Stage

CLIENTS = {
    'application': {},
    'reader': {'database': 'read-only application'},
    'backup': {'database': 'read-only backup'},
    'standby': {'database': 'read-only standby'},
    'restore': {'database': 'worker'},
}


def restoring() -> Production:
    cluster = Production()
    cluster.commit()
    cluster.erase()
    return cluster


def refused_by_its_server() -> Stage:
    cluster = Stage()
    cluster.node.refusal = 'this volume is new'
    return cluster


def refreshing() -> Stage:
    cluster = Stage()
    cluster.erase()
    return cluster


def status(cluster: Stage) -> Any:
    cluster.admin.say(DescribeIds())
    return cluster.admin.take(DescribeIds.Answer)[0]


def refused(cluster: Stage) -> dict[str, str]:
    """Return what each client hears that is refused."""
    clients = {name: cluster.talk.client(**claims) for name, claims in CLIENTS.items()}
    return {name: client.take(Error)[0].message for name, client in clients.items()
            if not client.id}


@pytest.mark.parametrize('make, cause, kept_out, needs_a_person', [
    (restoring, RefusalCause.RESTORE, 'application reader backup', False),
    (refused_by_its_server, RefusalCause.SERVER, 'application reader', True),
    (refreshing, RefusalCause.REFRESH, 'application reader', False)])
def test_each_cause(make: Callable[[], Stage], cause: RefusalCause, kept_out: str,
                    needs_a_person: bool) -> None:
    cluster = make()
    found = status(cluster)
    assert found.refusal.cause == cause
    assert refused(cluster) == dict.fromkeys(kept_out.split(), found.refusal.text)
    jobs = {problem.job: problem.text for problem in found.jobs}
    assert jobs == ({AWAITED_RESTORE: found.refusal.text} if needs_a_person else {})
    # Kubernetes waits for this before it replaces the next pod.
    assert why_not_ready(cluster.node) is None


@pytest.mark.parametrize('make, is_marked', [(restoring, False), (Production, True)],
                         ids=['after a restore in place', 'during a restore by hand'])
def test_nobody_is_refused(make: Callable[[], Production], is_marked: bool) -> None:
    cluster = make()
    cluster.mark_restore(is_marked)
    assert status(cluster).refusal is None and not refused(cluster)


def test_a_restore_does_not_hide_the_refusal_of_the_server() -> None:
    cluster = restoring()
    cluster.node.refusal = 'this volume is new'
    found = status(cluster)
    assert refused(cluster)['application'] == found.refusal.text != 'this volume is new'
    assert [problem.text for problem in found.jobs] == ['this volume is new']


def test_the_server_refuses_before_the_cluster_runs() -> None:
    talk = Conversation()
    talk.node.refusal = 'this volume is new'
    admin = talk.admin()
    admin.say(DescribeIds())
    assert admin.take(DescribeIds.Answer)[0].refusal == (RefusalCause.SERVER, 'this volume is new')
