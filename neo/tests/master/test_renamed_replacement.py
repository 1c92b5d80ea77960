"""Which storage takes the place of one that was lost while its neoserver got another name."""
import pytest

from neo.protocol.packets import SetPolicy

from .machines import Machines

LISTED = '127.0.0.1'            # the host of the only master; the first storages are elsewhere


@pytest.mark.parametrize('is_in_server, hosts, is_replaced', [
    (True, [LISTED], True),
    (False, [LISTED], False),
    (True, ['10.0.0.9'], False),
    (True, [LISTED, LISTED], False)], ids=['renamed', 'daemons', 'not listed', 'a choice'])
def test_only_the_storage_of_a_listed_server(is_in_server: bool, hosts: list[str],
                                             is_replaced: bool) -> None:
    site = Machines()
    site.talk.node.fellows.is_in_server = is_in_server
    site.order(SetPolicy('rebuild-after', 10))
    site.storages.pop().leave()
    for number, host in enumerate(hosts):
        site.storages.append(site.talk.storage(name='new%d' % number,
                                               address=(host, 30000 + number)))
    site.run(30)
    assert site.has_logged('takes the place of S3') == is_replaced
    assert bool(site.table.rows_of('S4')) == is_replaced
