"""`neoctl log` and the writers in `neoctl top`, compared with what was committed."""
import os
import re
import subprocess
import sys
import time
from typing import Any

import pytest
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

from ...client.repairs import RepairError, recover_item
from ...client.history.writers import Writers
from ...protocol.limits import TOP_WRITERS
from ..commands import run_command
from ..daemons import Cluster, wait_for
from ..pages import fields_are_documented, files
from ..process.test_daemons import command
from .site import PAGE, Page, Site, oid_of


def tids(site: Site, *options: object) -> list[str]:
    return [row['tid'] for row in site.ask('log', *options)['transactions']]


def test_filters(site: Site) -> None:
    page = site.root['page'] = Page()
    created = site.commit('My Site ed', '/Plone/++api++/News')
    others = []
    for number in range(70):
        site.root['counter'] = number
        others.append(site.commit('Plone fred', '/Plone/count'))
    page.text = 'new'
    edited = site.commit('ED', '/Plone/page/edit')
    assert tids(site) == [edited, *others[:-20:-1]]
    assert tids(site, '--limit', 1000)[:-1] == [edited, *others[::-1], created]
    assert tids(site, '--user', 'ed') == tids(site, '--oid', oid_of(page)) == [edited, created]
    assert tids(site, '--user', 'My Site ed') == tids(site, '--grep', '++API++/news') == [created]
    assert tids(site, '--since', others[3], '--until', others[5]) == others[5:2:-1]
    assert tids(site, '--oid', 0, '--since', others[3], '--until', others[5]) == others[5:2:-1]
    assert tids(site, '--oid', oid_of(page), '--grep', 'news') == [created]
    assert 'latest 20' in site.ctl('log').stderr and not site.ctl('log', '--limit', 3).stderr
    nothing = site.ctl('log', '--oid', '0xf0d')
    assert (nothing.returncode, nothing.stdout) == (0, '') and 'No transaction' in nothing.stderr
    assert 'in the future' in site.ctl('log', '--since', '2200-01-01').stderr
    assert 'there is no transaction' in site.ctl('log', hex(int(edited, 16) - 1)).stderr
    assert site.ctl('log', edited, '--user', 'ed').returncode == 2
    assert site.ctl('log', '--since', edited, '--until', created).returncode == 2


@pytest.mark.release
def test_blobs_deletions_undos_and_hostile_text(site: Site) -> None:
    page, blob = site.root['both'] = Page(text='a' * 1000), Blob(bytes(600_000))
    created = site.commit('zoë\x1b[2J', 'one\ntwo \u202e')
    listed = site.ask('log')
    found = site.ask('log', created)
    fields_are_documented('log', listed, found)
    assert listed['transactions'][0].items() <= found.items()
    sizes = {row['class']: row['bytes'] for row in found['records']}
    assert sizes[PAGE] == len(site.db.storage.load(page._p_oid)[0])
    assert sizes['ZODB.blob.Blob'] // 1000 == 600
    assert (found['objects'], found['bytes']) == (3, sum(sizes.values()))
    assert re.search(r'%s +3 +60\d\.\d kB  zoë\\x1b\[2J +one two \\u202e\n' % created,
                     site.ctl('log').stdout)
    assert '\x1b' not in site.ctl('log', created).stdout

    site.db.undo(site.db.undoLog(0, 1)[0]['id'])
    undone = site.ask('log', site.commit())
    first, = tids(site, '--grep', 'initial')
    assert [(row['oid'], row['deleted'], row['restores']) for row in undone['records']] == [
        (oid_of(site.root), False, first),
        *[(oid, True, None) for oid in sorted(map(oid_of, (page, blob)))]]
    assert {row['class'] for row in undone['records']} == set(sizes) and undone['bytes'] == 0

    site.db.pack(time.time() + 1)
    assert 'was packed' in site.ask('log')['notes'][0]


def test_the_manual_recovers_a_deleted_folder(site: Site) -> None:
    site.root['site'] = PersistentMapping(news=Page(file=Blob(b'content')))
    site.commit()
    del site.root['site']['news']
    site.commit('anna', '/site/news/delete_confirmation')
    site.root['site']['later'] = 1
    site.commit()
    deletion, = tids(site, '--grep', 'delete')
    script = files('investigate.md')['recover a folder']
    script = re.sub('0x[0-9a-f]{16}', deletion, script)
    with pytest.raises(RepairError, match='the past does not have'):
        exec(script, {'app': {'Plone': site.root}})
    exec(script, {'app': {'Plone': site.root['site']}})
    with pytest.raises(RepairError, match='exists'):
        exec(script, {'app': {'Plone': site.root['site']}})
    with site.root['site']['news'].file.open() as file:
        assert file.read() == b'content' and site.root['site']['later']


def test_a_packed_folder_is_looked_for_in_the_backup(site: Site) -> None:
    """With `keep-history`, a load from a packed time raises an error that advises a retry."""
    site.root['site'] = PersistentMapping(news=Page())
    site.commit()
    del site.root['site']['news']
    site.commit('anna', '/site/news/delete_confirmation')
    deletion, = tids(site, '--grep', 'delete')
    site.db.pack(time.time() + 1)
    site.ctl('set', 'keep-history', '7d', '-y')
    site.db.storage.ping()
    with pytest.raises(RepairError, match='Take the past from a backup'):
        recover_item(site.root['site'], 'news', int(deletion, 16))


@pytest.mark.release
def test_on_a_standby(site: Site) -> None:
    page = site.fill()
    lost = site.lose(page.body)
    with Cluster(name='lyon', admin=True, start=False) as standby:
        standby.admin = standby.daemon(
            'neoadmin', 'admin', '--bind', standby.admin_port, '--upstream-cluster', 'test',
            '--upstream-masters', site.cluster.masters)
        standby.start()
        standby.wait_running()
        assert standby.ctl('standby', '-y')[1] == 0
        wait_for(lambda: standby.describe().last_tid == site.cluster.describe().last_tid
                 and not standby.describe().jobs, 'the standby has everything', interval=.1)
        for words in ['log'], ['inspect', '--dangling'], ['inspect', lost, '--path']:
            assert standby.ctl(*words) == site.cluster.ctl(*words)


@pytest.mark.release
def test_it_agrees_with_fsdump_on_an_export(site: Site, tmp_path: Any) -> None:
    site.fill().text = 'new'
    site.commit('ed', '/site/edit')
    path = tmp_path / 'Data.fs'
    assert not run_command('neomigrate', '-s', site.cluster.masters, '-c', 'test', '-d',
                           path).returncode
    dumped = subprocess.check_output([sys.executable, '-c', 'import ZODB.FileStorage.fsdump as it;'
                                      ' it.main()', path], text=True)
    expected = [
        ('0x' + re.findall(r'tid=(\w+)', part)[0],
         *re.findall(r"user=b'(.*)' description=b'(.*)'", part)[0],
         sorted(re.findall(r'oid=(\w+) size=(\d+) class=(\S+)', part)))
        for part in dumped.split('Trans #')[1:]]
    logged = [site.ask('log', tid) for tid in reversed(tids(site))]
    assert len(logged) == 3 and expected == [
        (found['tid'], found['user'], found['description'],
         [(row['oid'][2:], str(row['bytes']), row['class']) for row in found['records']])
        for found in logged]


@pytest.mark.release
@pytest.mark.parametrize('damaged', [[1], None])
def test_damage_costs_only_what_no_copy_has(site: Site, damaged: Any) -> None:
    made = []
    for number in range(6):
        site.root['page'] = Page()
        made.append(site.commit('ed', str(number)))
    site.sql("UPDATE trans SET checksum = x'00' WHERE tid = %d" % int(made[1], 16), damaged)
    site.sql("UPDATE obj SET data = x'00' WHERE oid = 0 AND tid = %d" % int(made[3], 16), damaged)
    found = site.ask('log', '--since', made[0])
    rows = found['transactions'][::-1]
    assert [row['tid'] for row in rows] == made
    is_lost = damaged is None
    assert [row['description'] for row in rows] == ['0', '(corrupt)' if is_lost else '1', *'2345']
    assert [row['objects'] for row in rows] == [2, 2, 2, None if is_lost else 2, 2, 2]
    assert len(found['notes']) == is_lost
    assert [row['bytes'] is None for row in site.ask('log', made[3])['records']] == [is_lost, False]


@pytest.mark.release
def test_a_closed_pipe_ends_it_quietly(site: Site) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, 'wb') as output:
        for words in ['log'], ['inspect', '0', '--path']:
            done = subprocess.run(command('neoctl', '-a', str(site.cluster.admin_port), *words),
                                  stdout=output, stderr=subprocess.PIPE, timeout=60)
            assert done.stderr == b''


@pytest.mark.release
def test_top_names_a_writer_of_many_small_transactions(site: Site) -> None:
    since = hex(int(site.commit(), 16) + 1)
    for user, times, size in ('editor', 2, 5000), ('cron', 40, 2000):
        for number in range(times):
            site.root['data'] = bytes([number]) * size
            site.commit(user, '/%s/%d' % (user, number % 2))
    found = site.ask('top', 'transactions', '--since', since, '--limit', 2)
    logged = site.ask('log', '--user', 'cron', '--limit', 99)['transactions']
    assert found['users'][0] == {'user': 'cron', 'transactions': 40, 'objects': 40,
                                 'bytes': sum([row['bytes'] for row in logged])}
    assert found['written'] == sum([row['bytes'] for row in found['users']])
    assert {row['description'] for row in found['descriptions']} == {'/cron/0', '/cron/1'}
    assert {row['user'] for row in found['transactions']} == {'editor'}
    assert re.search(r'Growth by user since .*\n.*\n.* 8\d\.\d% +40 +40  cron\n',
                     site.ctl('top', '--since', since).stdout)


def test_a_large_writer_survives_many_others() -> None:
    writers = Writers()
    for number in range(2 * TOP_WRITERS):
        assert writers.is_exact
        writers.add('job', 1, 1)
        writers.add(str(number), 10, 1)
    assert writers.largest(1) == [('job', (2 * TOP_WRITERS,) * 3)] and not writers.is_exact
