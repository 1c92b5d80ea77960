"""--advertise: which values are accepted, and what follows from them."""
import re
from typing import Any

import pytest

from neo.configuration import advertising, exposure
from neo.configuration.options import ADMIN, MASTER, STORAGE, UsageError, read
from neo.scripts import neomaster, neostorage

MAINS = {MASTER: neomaster.main, STORAGE: neostorage.main}
THREE = '-m a:10000,b:10000,c:20000 '


def parsed(daemon: str, arguments: str) -> Any:
    options = read(daemon, '', ['-c', 'test', *arguments.split()])
    advertising.complete(options)
    return options


@pytest.mark.parametrize('daemon, arguments, bound, advertised', [
    (MASTER, THREE + '-b 0.0.0.0 --advertise b', ('0.0.0.0', 10000), ('b', 10000)),
    (MASTER, THREE + '-b [::] --advertise c:20000', ('::', 10000), ('c', 20000)),
    (STORAGE, '-b 0.0.0.0:1 --advertise neo_1.neo.svc.', ('0.0.0.0', 1), ('neo_1.neo.svc.', 1)),
    (STORAGE, '-b 0.0.0.0:1 --advertise [2001:db8::1]:2', ('0.0.0.0', 1), ('2001:db8::1', 2)),
    (STORAGE, '-b 0.0.0.0 --advertise 192.0.2.1:2', ('0.0.0.0', 2), ('192.0.2.1', 2)),
    (STORAGE, '-b 127.0.0.1:1 --advertise=', ('127.0.0.1', 1), ('127.0.0.1', 1)),
    (ADMIN, '--advertise a', ('127.0.0.1', 9999), ('a', 9999))])
def test_addresses(daemon: str, arguments: str, bound: Any, advertised: Any) -> None:
    options = parsed(daemon, arguments)
    assert (options.bind, advertising.address_of(options)) == (bound, advertised)
    if daemon == MASTER:
        neomaster.check(options)


def test_a_port_that_was_picked_is_advertised() -> None:
    options = parsed(STORAGE, '-b 0.0.0.0 --advertise a')
    assert advertising.address_of(options, ('0.0.0.0', 4567)) == ('a', 4567)


@pytest.mark.parametrize('daemon, arguments, said', [
    (STORAGE, '-b 0.0.0.0', 'cannot connect to 0.0.0.0: give an address .* or add --advertise'),
    (STORAGE, '-b [::0]', 'add --advertise'),
    (STORAGE, THREE + '-b 0.0.0.0 --advertise c:20000', 'c:20000 is the address of a master'),
    (STORAGE, '--advertise a', '--advertise needs --bind'),
    (STORAGE, '--advertise 0.0.0.0', '--advertise: nobody can connect to 0.0.0.0'),
    (STORAGE, '--advertise [::]:1', '--advertise: nobody can connect to ::'),
    (STORAGE, '--advertise a:0', 'port 0'),
    (STORAGE, '--advertise a:70000', 'above 65535'),
    (STORAGE, '--advertise 10010', 'has no host'),
    (STORAGE, '--advertise a:1,b:1', 'is not an address'),
    (STORAGE, '--advertise 10.0.0.256', 'neither a host name nor an IP address'),
    (STORAGE, '--advertise $(POD_NAME).neo', 'neither a host name nor an IP address'),
    (STORAGE, '--advertise .neo', 'neither a host name nor an IP address'),
    (MASTER, THREE + '-b 0.0.0.0', '--bind: 0.0.0.0:10000 is not listed .* with --advertise'),
    (MASTER, THREE + '-b 0.0.0.0 --advertise c', '--advertise: c:10000 is not listed')])
def test_a_wrong_value_gets_one_line(daemon: str, arguments: str, said: str, tmp_path: Any,
                                     monkeypatch: Any, capsys: Any) -> None:
    monkeypatch.chdir(tmp_path)
    assert MAINS[daemon](['-c', 'test', *arguments.split()]) == 2
    line, = capsys.readouterr().err.splitlines()
    assert re.search(said, line)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize('daemon, arguments, exposed_at, certified', [
    (STORAGE, '-b 0.0.0.0:1 --advertise a:2', '0.0.0.0:1', 'a'),
    (STORAGE, '-b 0.0.0.0:1 --advertise localhost', '0.0.0.0:1', 'localhost'),
    (STORAGE, '-b 127.0.0.1:1 --advertise a', 'a:1', 'a'),         # behind a forwarder
    (STORAGE, '-b 127.0.0.1:1 --advertise localhost:2', None, 'localhost'),
    (ADMIN, '--advertise a', None, '127.0.0.1'),
    (ADMIN, '-b 0.0.0.0 --advertise a', '0.0.0.0:9999', 'a')])
def test_who_can_connect(daemon: str, arguments: str, exposed_at: str | None,
                         certified: str) -> None:
    options = parsed(daemon, arguments)
    if exposed_at is None:
        exposure.check(options)
    else:
        with pytest.raises(UsageError, match='anyone who reaches %s could' % exposed_at):
            exposure.check(options)
    assert advertising.certified_host(options) == certified
