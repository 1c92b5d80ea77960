"""What people do with Zope, over HTTP: two processes on one cluster."""
import urllib.error
from concurrent.futures import ThreadPoolExecutor

import pytest

from ...cluster.nodes.roles import CLIENT, NODE
from ...scripts.neosimple import files, make_certificates
from ..daemons import Cluster
from .zope import CONTROL_PANEL, TIMEOUT, Zope

OFSP = 'manage_addProduct/OFSP/'


@pytest.fixture(scope='module')
def cluster():
    with Cluster(storages=2, replicas=1, admin=True) as cluster:
        cluster.wait_running()
        yield cluster


@pytest.fixture(scope='module')
def zopes(cluster):
    """Two of them; the first has made the database."""
    first = Zope(cluster, 'zope1').start().wait()
    return first, Zope(cluster, 'zope2').start().wait()


def add_folder(zope, name):
    zope.post(OFSP + 'manage_addFolder', id=name)


def add_file(zope, path, text):
    folder, _, name = path.rpartition('/')
    zope.post('%s/%smanage_addFile' % (folder, OFSP), id=name, content_type='text/plain',
              **{'file:bytes': text})


def change_file(zope, path, text):
    zope.post(path + '/manage_edit', title='', content_type='text/plain', filedata=text)


def test_each_sees_what_the_other_has_changed(zopes):
    one, other = zopes
    add_folder(one, 'shared')
    add_file(other, 'shared/text', 'first')
    for number in range(5):
        assert one.get('shared/text') == other.get('shared/text')
        change_file(one, 'shared/text', 'by one %d' % number)
        assert other.get('shared/text') == 'by one %d' % number
        change_file(other, 'shared/text', 'by the other %d' % number)
        assert one.get('shared/text') == 'by the other %d' % number


def test_both_write_at_once(zopes):
    def work(number):
        zope, folder = zopes[number], 'busy%d' % number
        for count in range(15):
            add_file(zope, '%s/file%d' % (folder, count), '%d of %d' % (count, number))
    for number in range(2):
        add_folder(zopes[0], 'busy%d' % number)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(work, range(2)))
    for number in range(2):
        for count in range(15):
            text = zopes[1 - number].get('busy%d/file%d' % (number, count))
            assert text == '%d of %d' % (count, number)


@pytest.mark.release
def test_the_retry_of_a_request_wins(cluster, zopes):
    process = cluster.process('retry', 'neo.tests.applications.zope_retry',
                              zopes[0].folder / 'etc' / 'zope.conf', cluster.masters, cluster.name)
    assert process.wait(TIMEOUT) == 0, process.log()


def test_the_undo_tab(zopes):
    one, other = zopes
    add_folder(one, 'undone')
    add_file(one, 'undone/text', 'before')
    change_file(one, 'undone/text', 'after')
    assert other.undo_last().endswith('undone/text/manage_edit')
    assert one.get('undone/text') == other.get('undone/text') == 'before'


@pytest.mark.release
def test_everything_is_restarted(cluster, zopes):
    large = 'all work and no play\n' * 40000
    add_folder(zopes[0], 'kept')
    add_file(zopes[0], 'kept/large', large)
    for zope in zopes:
        zope.stop()
    cluster.stop()
    cluster.start()
    for zope in zopes:
        zope.start()
    for zope in zopes:
        assert zope.wait().get('kept/large') == large


@pytest.mark.release
def test_the_cluster_is_restarted_beneath(cluster, zopes):
    add_folder(zopes[0], 'beneath')
    cluster.restart()
    for number, zope in enumerate(zopes):
        add_file(zope, 'beneath/%d' % number, str(number))
    assert [zopes[1 - number].get('beneath/%d' % number) for number in range(2)] == ['0', '1']


def test_an_error_changes_nothing(zopes):
    with pytest.raises(urllib.error.HTTPError):
        zopes[0].post(OFSP + 'manage_addFolder', id='no/slash')
    assert 'slash' not in zopes[1].get('manage_main')


def test_the_pack_button(zopes):
    """What is gone can't be undone any more, and what is there stays."""
    one, other = zopes
    add_folder(one, 'packed')
    add_file(one, 'packed/text', 'before')
    change_file(one, 'packed/text', 'after')
    one.pack()
    assert one.get('packed/text') == other.get('packed/text') == 'after'
    assert 'no transactions that can be undone' in other.get(
        CONTROL_PANEL + 'manage_UndoForm')
    change_file(other, 'packed/text', 'later')
    assert one.undo_last().endswith('packed/text/manage_edit')
    assert other.get('packed/text') == 'after'


@pytest.mark.release
def test_with_certificates(tmp_path):
    make_certificates(tmp_path / 'certificates', [NODE, CLIENT])
    node, client = [files(tmp_path / 'certificates', role) for role in (NODE, CLIENT)]
    with Cluster(admin=True, tls=node) as cluster:
        cluster.wait_running()
        zope = Zope(cluster, 'zope', client).start().wait()
        add_folder(zope, 'secured')
        add_file(zope, 'secured/text', 'nobody else reads it')
        cluster.restart()
        assert zope.get('secured/text') == 'nobody else reads it'
