"""Production and staging have the same name."""
import re
from contextlib import closing, redirect_stderr

import pytest

from neo.cli.identity import configured_masters, masters_of
from neo.client.tool_storages import WorkerStorage
from neo.commands.base.admins import Admins
from neo.commands.base.command import ClusterCommand
from neo.protocol.packets import DescribeHolds
from neo.scripts.neoctl import execute, main
from neo.scripts.neoctl_table import TABLE

from ..daemons import Cluster, wait_for
from .test_slips import ARGUMENTS, Watchful, prod  # noqa: F401

# ruff: noqa: F811

HARMLESS_ARGUMENTS = {
    'maintenance': 'S1', 'set primary': 'M1', 'kill': 'S1', 'add': 'all', 'drain': 'S1',
    'set rebuild-after': '1d', 'set check-every': '1d', 'set staging': 'false',
    'set blob-store': 'cluster', 'set bypass-slow': 'false'}
QUERIES = 'print ', 'watch', 'top', 'log', 'inspect', 'may-stop', 'blobs check', 'test-alert'


def conf(tmp_path, cluster, *admins, host='127.0.0.1'):
    """Write a file with the master of this cluster, and with the admin nodes of others."""
    (_, port), = masters_of(cluster.wait_running().describe())
    file = tmp_path / 'neoctl.conf'
    file.write_text('[DEFAULT]\ncluster = prod\nmasters = %s:%d\nadmin = %s\n' % (
        host, port, ','.join(str(it.admin_port) for it in admins)))
    return str(file)


def test_all_changes_need_a_master_of_the_file(prod, tmp_path, capsys, monkeypatch):
    with Cluster(name='prod', admin=True) as staging:
        file, before = conf(tmp_path, staging, prod), prod.describe().table
        for entry in sum(TABLE.values(), []):
            if not issubclass(entry, ClusterCommand) or entry.name.startswith(QUERIES):
                continue
            if entry.name == 'scale-down':      # it takes only the file of a neoserver
                with pytest.raises(SystemExit, match='2'):
                    main(['-f', file, entry.name, '-y'])
                assert 'the neoserver that stays' in capsys.readouterr().err
                continue
            if entry.destroys:
                typed = '%s %s -y' % (entry.name, ARGUMENTS.get(entry.name, [''])[0])
            else:
                typed = '%s %s' % (entry.name, HARMLESS_ARGUMENTS.get(entry.name, ''))
            assert main(['-f', file, *typed.split()]) == 1, typed
            assert 'choose that cluster with -a' in capsys.readouterr().err, typed
        monkeypatch.setenv('NEO_CTL_FILE', file)
        assert main(['truncate', '0x0', '-y']) == 1
        assert main(['print', 'summary']) == 0
        assert main(['-f', conf(tmp_path, staging, prod, staging), 'truncate', '0x0', '-y']) == 0
        assert prod.describe().table == before
        assert main(['-f', file, '-a', str(prod.admin_port), 'truncate', '0x0', '-y']) == 0


def test_aliases_are_resolved(prod, tmp_path):
    for host, status in ('127.0.0.2', 1), ('localhost', 0):
        file = conf(tmp_path, prod, prod, host=host)
        assert main(['-f', file, 'truncate', '0x0', '-y']) == status


def test_a_cluster_without_a_primary_says_so(prod, tmp_path, capsys):
    file = conf(tmp_path, prod, prod)
    prod.kill(prod.master)
    wait_for(lambda: prod.describe().primary is None, 'the loss of the primary')
    assert main(['-f', file, 'truncate', '0x0', '-y']) == 1
    assert 'primary' in capsys.readouterr().err
    assert main(['-f', file, 'stop']) == 1
    assert 'primary' in capsys.readouterr().err


def test_a_cluster_that_cannot_recover_can_be_stopped(prod, tmp_path):
    file = conf(tmp_path, prod, prod)
    prod.kill()
    prod.start([prod.master, prod.admin])
    prod.admin.wait_up()
    wait_for(lambda: prod.describe().primary, 'a master')
    assert main(['-f', file, 'stop']) == 0


@pytest.mark.release
def test_the_master_of_the_file_may_be_down_or_dropped(tmp_path, capsys):
    with Cluster(name='prod', masters=3, admin=True) as cluster:
        cluster.wait_running()
        wait_for(lambda: len(cluster.describe().table.masters) == 3, 'three voting masters')
        file = tmp_path / 'neoctl.conf'
        file.write_text('[DEFAULT]\nmasters = %s\nadmin = %s\n'
                        % (cluster.port, cluster.admin_port))
        cluster.kill(cluster.master)
        for typed in 'set check-every 2d', 'drop %s' % cluster.port, 'set check-every 3d':
            words = ['-f', str(file), *typed.split()]
            wait_for(lambda words=words: main(words) == 0, typed)
        assert 'belongs to' not in capsys.readouterr().err
        assert main(['-f', str(file), 'truncate', '0x0', '-y']) == 1
        assert 'choose that cluster with -a' in capsys.readouterr().err


def test_the_loopback_address_of_another_machine_proves_nothing(prod):
    found = prod.wait_running().describe()
    assert configured_masters(found, ('localhost', 9999)) == masters_of(found)
    assert configured_masters(found, ('db1', 9999)) == []


def test_the_guard_describes_the_cluster(prod):
    wait_for(lambda: prod.describe().used, 'the sizes')
    with (closing(prod.client()), closing(WorkerStorage(prod.masters, 'prod')),
          redirect_stderr(Watchful()) as errors):
        assert main(['-a', str(prod.admin_port), 'truncate', '0x0']) == 130
    assert re.search(r'\nHosts: 127.0.0.1; size: about \S+ .iB; last commit: \d+ s ago\n'
                     r'1 application connected: pid \d+ at ', errors.getvalue())


def test_no_pack_while_the_backups_are_unknown(prod, capsys):
    class Failing(Admins):
        def __call__(self, request):
            if type(request) is DescribeHolds:
                prod.kill(prod.admin)
            return super().__call__(request)
    assert execute(['-a', str(prod.admin_port), 'pack', '--no-gc', '-t', '1'], Failing) == 1
    assert 'packed' not in capsys.readouterr().out
