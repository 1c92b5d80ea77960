"""Daemons that other hosts can reach, on a network of the test's own."""
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import ZODB

from ...client.Storage import Storage
from ...configuration.options import ADMIN, DAEMONS, MASTER, STORAGE
from ...local.process import Process
from ..network import Network, NoNetwork

CONF = '''
[DEFAULT]
cluster = test
masters = {host}
bind = {host}
autostart = 1
{more}
[master]
state = master.state
[storage]
[admin]
'''


class Site:
    """One host with a neo.conf.  The test itself is on another host."""

    def __init__(self, host: Any, directory: Path, stack: ExitStack) -> None:
        self.host = host
        self._directory = directory
        self._stack = stack

    def configure(self, more: str = '') -> None:
        (self._directory / 'neo.conf').write_text(CONF.format(host=self.host.host, more=more))

    def start(self, daemon: str, *options: str, **variables: str) -> Any:
        spawn = partial(self.host.spawn, environment={**os.environ, **variables})
        process = Process(daemon, 'neo.scripts.' + daemon, ['-f', 'neo.conf', *options],
                          self._directory, spawn).start()
        self._stack.callback(process.kill)
        return process

    def commit(self, **options: Any) -> None:
        with closing(ZODB.DB(Storage(self.host.host, 'test', wait_timeout=30, **options))) as db:
            with db.transaction() as connection:
                connection.root()['written'] = True


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        try:
            network = stack.enter_context(closing(Network(1)))
        except NoNetwork as error:
            pytest.skip(str(error))
        yield Site(network.hosts[0], tmp_path, stack)


def test_daemons_refuse_until_they_have_a_secret(site: Site, tmp_path: Path) -> None:
    site.configure()
    for daemon in DAEMONS:
        for options in [], ['--check-config']:
            process = site.start(daemon, *options)
            assert process.wait() == 2
            line, = process.log().splitlines()
            assert line.startswith('%s: anyone who reaches %s' % (daemon, site.host.host))
            process.output.unlink()
    assert os.listdir(tmp_path) == ['neo.conf']

    secret = tmp_path / 'secret'
    secret.write_text(os.urandom(16).hex())
    site.configure('secret-file = %s' % secret)
    for daemon in DAEMONS:
        site.start(daemon).wait_up()
    site.commit(secret_file=secret)


@pytest.mark.release
def test_insecure_comes_from_any_source(site: Site) -> None:
    site.configure()
    site.start(MASTER, '--insecure').wait_up()
    site.start(STORAGE, NEO_INSECURE='yes').wait_up()
    site.configure('insecure = yes')
    site.start(ADMIN).wait_up()
    site.commit()
