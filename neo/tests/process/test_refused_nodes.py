"""Three machines with a certificate and a ca.crt each, of which one is refused by the others."""
import shutil
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
import ZODB

from neo.cluster.monitoring import health, summary
from neo.cluster.monitoring.may_stop import why_not_stop
from neo.configuration.certificates import init, issue, revoke
from neo.protocol.types import NodeState

from ..daemons import Cluster, wait_for
from .copies import wait_complete

NOW = datetime.now(timezone.utc)
PAST = NOW - timedelta(10)
MACHINES = 'db1', 'db2', 'db3'


class Site(Cluster):

    def __init__(self, ca: Path) -> None:
        self.ca = ca
        init(ca, 3650, False, PAST)
        for machine in *MACHINES, 'admin':
            issue(ca, machine, 'node', [], 365, False, NOW)
            self.distribute(machine)
        super().__init__(storages=3, masters=3, replicas=1, admin=True)

    def distribute(self, machine: str) -> None:
        shutil.copy(self.ca / 'ca.crt', self.ca / 'draft')
        (self.ca / 'draft').replace(self.ca / (machine + '.ca'))

    def daemon(self, command: str, name: str, *options: Any, machine: Any = None) -> Any:
        path = str(self.ca / (name if name == 'admin' else 'db' + name[-1]))
        self.tls = {'ca': path + '.ca', 'cert': path + '.crt', 'key': path + '.key'}
        return super().daemon(command, name, *options, machine=machine)

    def ids(self, machine: str) -> set[str]:
        return {node.id for node in self.describe().nodes
                if node.name in ('master' + machine[-1], 'storage' + machine[-1])}

    def primary_first(self) -> list[str]:
        return sorted(MACHINES, key=lambda name: self.describe().primary not in self.ids(name))

    def wait_refused(self, ids: set[str], state: NodeState) -> Any:
        def description() -> Any:
            found = self.describe()
            refused = {node.id for node in found.nodes if node.refused and node.state == state}
            return health.is_serving(found) and refused == ids and found
        return wait_for(description, '%s are refused' % ids)

    def wait_reported(self, machine: str) -> None:
        """Wait until the nodes of a machine have reported their certificate to all masters.  They
        send each report to all at once, but only the primary shows it, and only if it is bad."""
        ids = self.ids(machine)
        storage_id = max(ids)
        for master_id in 'M1', 'M2', 'M3':
            self.wait_log(self.storages[MACHINES.index(machine)],
                          'joined %s as %s' % (master_id, storage_id))
        self.give_wrong_ca(machine)
        self.wait_refused(ids, NodeState.RUNNING)
        self.distribute(machine)
        self.wait_refused(set(), NodeState.RUNNING)

    def give_wrong_ca(self, machine: str) -> None:
        init(self.ca / 'other', 3650, False, PAST)
        (self.ca / 'other' / 'ca.crt').replace(self.ca / (machine + '.ca'))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Site(tmp_path) as site:
        wait_complete(site)
        wait_for(lambda: len(site.describe().table.masters) == 3, 'all masters vote')
        yield site


def check_not_counted(found: Any, refused: set[str], reason: str) -> None:
    assert summary.may_lose(found) == {'storages': 0, 'machines': 0}
    for id in 'S1', 'S2', 'S3':
        assert (why_not_stop(found, id) is None) == (id in refused)
    status, text = health.check(found)
    assert status == health.WARNING and reason in text and 'firewall' not in text
    assert 'a valid certificate' in health.advice(found)[0]


@pytest.mark.release
def test_one_machine_replaces_a_revoked_primary(site: Site) -> None:
    stolen, first, _ = site.primary_first()
    ids = site.ids(stolen)
    site.wait_reported(stolen)      # the successor cannot judge an absent node without a report
    db = ZODB.DB(site.client(**site.tls))
    revoke(site.ca, stolen, NOW)
    site.distribute('admin')
    site.distribute(first)
    found = site.wait_refused(ids, NodeState.DOWN)
    check_not_counted(found, ids, 'revoked')
    assert {storage['id'] for storage in summary.filling(found)} < ids
    with db.transaction() as connection:
        connection.root.value = 1
    issue(site.ca, stolen, 'node', [], 365, True, NOW)
    wait_complete(site)
    site.wait_refused(set(), NodeState.RUNNING)


@pytest.mark.release
def test_revoked_and_expired_machines_stay_while_they_are_needed(site: Site) -> None:
    *revoked, last = site.primary_first()
    ids = {id for machine in MACHINES for id in site.ids(machine)}
    for machine in revoked:
        revoke(site.ca, machine, NOW)
    for machine in 'admin', *MACHINES:
        site.distribute(machine)
    # This one expires once all nodes have seen the revocations.
    almost_a_day_ago = datetime.now(timezone.utc) - timedelta(days=1, seconds=-3)
    issue(site.ca, last, 'node', [], 1, True, almost_a_day_ago)
    found = site.wait_refused(ids, NodeState.RUNNING)
    assert summary.may_lose(found) == {'storages': 0, 'machines': 0}
    assert 'expired' in health.check(found)[1]
    for machine in MACHINES:
        issue(site.ca, machine, 'node', [], 365, True, NOW)
    site.wait_refused(set(), NodeState.RUNNING)
    wait_complete(site)


@pytest.mark.release
def test_a_wrong_ca_file_counts_against_its_own_machine(site: Site) -> None:
    ids = site.ids('db2')
    site.give_wrong_ca('db2')
    check_not_counted(site.wait_refused(ids, NodeState.RUNNING), ids, 'ca.crt')


@pytest.mark.release
def test_a_revocation_counts_before_the_primary_has_it(site: Site) -> None:
    primary, first, stolen = site.primary_first()
    ids = site.ids(stolen)
    revoke(site.ca, stolen, NOW)
    site.distribute(first)
    check_not_counted(site.wait_refused(ids, NodeState.RUNNING), ids, 'revoked')
    site.distribute(primary)
    site.wait_refused(ids, NodeState.DOWN)


@pytest.mark.release
def test_a_primary_that_keeps_a_withdrawn_ca(site: Site) -> None:
    primary, *others = site.primary_first()
    ids = site.ids(primary)
    for name in 'ca.crt', 'ca.key':
        (site.ca / name).unlink()
    init(site.ca, 3650, False, PAST)
    for machine in others:
        issue(site.ca, machine, 'node', [], 365, True, NOW)
        site.distribute(machine)
    check_not_counted(site.wait_refused(ids, NodeState.RUNNING), ids, 'ca.crt')
