"""Which settings of a daemon would admit strangers.  Nothing here listens."""
import re

import pytest

from ...configuration import exposure
from ...configuration.options import DAEMONS, MASTER, STORAGE, UsageError, read
from ...runtime.network.listening import ListenError
from ..pages import DOCS, README


def check(daemon: str, arguments: str) -> None:
    exposure.check(read(daemon, '', ['-c', 'test', *arguments.split()]))


@pytest.mark.parametrize('daemon', DAEMONS)
@pytest.mark.parametrize('arguments', [
    '', '-b localhost', '-b [::1]', '--http 0.0.0.0:1', '-b 192.0.2.1 --insecure',
    '-b 192.0.2.1 --secret-file a', '-b 192.0.2.1 --ca a --cert b --key c',
    '-b 192.0.2.1 --ca a --cert b --key c --tls accept'])
def test_accepted(daemon: str, arguments: str) -> None:
    check(daemon, arguments)


@pytest.mark.parametrize('daemon', DAEMONS)
@pytest.mark.parametrize('bind', ['0.0.0.0:1', '[::]:1', '192.0.2.1:1'])
def test_refused(daemon: str, bind: str) -> None:
    with pytest.raises(UsageError, match=re.escape('anyone who reaches %s could' % bind)):
        check(daemon, '-b ' + bind)


def test_only_a_master_listens_at_the_address_in_masters() -> None:
    check(STORAGE, '-m 192.0.2.1')
    with pytest.raises(UsageError, match='192.0.2.1:10000'):
        check(MASTER, '-m 192.0.2.1')


def test_a_name_that_does_not_resolve_is_not_taken_for_private() -> None:
    with pytest.raises(ListenError, match='cannot listen on no-such-host.invalid'):
        check(STORAGE, '-b no-such-host.invalid')


def test_no_example_is_insecure() -> None:
    root = DOCS.parent
    deployed = [path for path in (root / 'deploy').rglob('*') if path.is_file()]
    setting = re.compile(rb'(?i)insecure\W{1,4}(yes|true|on|1)\b')
    for path in README, root / 'neo.conf', *DOCS.glob('*.md'), *deployed:
        assert not setting.search(path.read_bytes()), path
