"""All policies at once, while machines fail."""
import time

from ...daemons import wait_for
from ..life import Life, operation
from ..sites import DEADLINE, Site
from .history import outlive, pack_site, record_worker

ON = 'rebuild-after 1s', 'check-every 1s', 'collect-every 1s', 'keep-history 0 -y'
OFF = 'keep-history all', 'collect-every never', 'check-every 7d', 'rebuild-after 15m'


def _lose_disk(life: Life) -> None:
    site, cluster = life.live, life.live.cluster
    storage = cluster.storages[life.rnd.randrange(2)]
    old = site.node_id(storage)
    storage.kill()
    site.erase(storage)
    cluster.start()
    wait_for(lambda: old not in [node.id for node in cluster.describe().nodes],
             old + ' is replaced', DEADLINE, .05)


def _kill_daemon(life: Life) -> None:
    life.rnd.choice(life.live.cluster.daemons).kill()
    time.sleep(life.rnd.random() * 1.5)         # for less or more than `rebuild-after`
    life.live.cluster.start()


def _restart_site(life: Life) -> None:
    life.live.restart()


@operation(1.5, when=lambda life: not life.live.head.mounted,
           then='undo back_up catch_up finish_request verify_backups')
def fail_under_all_policies(life: Life) -> None:
    """Let packs, collections, checks and rebuilds meet each other, and three faults."""
    site = life.live
    site.wait()
    pack_site(life, site, site.head)    # a collection need not wait for holds to end
    for _ in range(3):
        life.one_of(['commit', 'blob', 'delete'])
    outlive(life, site.head)
    for setting in ON:
        site.must('set', *setting.split())
    for fault in life.rnd.choices([_lose_disk, _kill_daemon, _kill_daemon, _restart_site], k=3):
        time.sleep(life.rnd.random())           # at any point of their work
        life.say(fault.__name__.replace('_', ' '))
        fault(life)
        site.wait()
    switch_off(life, site)


def switch_off(life: Life, site: Site) -> None:
    """End all policies, and add what they have done to the model."""
    for setting in OFF:
        site.must('set', *setting.split())
    record_worker(life, site)
    site.await_pack()
    site.packed = max(site.packed, site.head.at(site.cluster.describe().table.packed),
                      key=lambda it: it.tid)
