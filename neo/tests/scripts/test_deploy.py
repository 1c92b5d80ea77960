"""The order in which `neoctl deploy` asks the machines, and when it stops."""
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from ...configuration.conf_syntax import UsageError
from ...scripts import neoctl
from ...setup import remote
from ...setup.install.readiness import await_up_to_date
from ...setup.variables import Variables

NETWORK = '203.0.113.'          # addresses need no lookup, and nothing connects to them
# It notes the last number of the address and the job, and exits as the file of that name says.
SSH = """\
#!/bin/sh
for word; do host=$script; script=$word; done
job=${script#*neo.setup.remote bundle.tar }
call=${host##*.}:${job%% *}
echo $call >> calls
status=0
[ -e $call ] && read status < $call
exit $status
"""
CHECKS = ['1:check', '2:check', '3:check']
END = ['1:wait', '2:wait', '3:wait', '1:backup', '2:backup', '3:backup', '1:status']
Deploy = Callable[..., tuple[int, list[str]]]


@pytest.fixture
def deploy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Deploy:
    monkeypatch.chdir(tmp_path)
    assert not neoctl.main(['init', *[NETWORK + number for number in '123'],
                            '--backup', 's3://backups/site'])
    Path('neo-cluster/aws.conf').write_text('')
    Path('ssh').write_text(SSH)
    Path('ssh').chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))   # without sh, nothing can run on this machine

    def deploy(statuses: dict[str, int]) -> tuple[int, list[str]]:
        for call, status in statuses.items():
            Path(call).write_text('%d\n' % status)
        return neoctl.main(['deploy']), Path('calls').read_text().split()
    return deploy


def test_a_server_restarts_only_while_the_others_are_up_to_date(deploy: Deploy) -> None:
    assert deploy({'3:check': remote.NEED_NOT_WAIT}) == (0, [
        *CHECKS, '3:install',
        '2:wait', '3:wait', '1:install',
        '1:wait', '3:wait', '2:install', *END])


@pytest.mark.parametrize('failing', ['3:check', '3:wait', '1:install'])
def test_the_first_failure_stops_it(deploy: Deploy, failing: str) -> None:
    status, calls = deploy({failing: 1})
    assert (status, calls[-1]) == (1, failing)


def test_a_server_that_answers_is_not_yet_up_to_date() -> None:
    class Unavailable(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(HTTPStatus.SERVICE_UNAVAILABLE)
            self.end_headers()
            self.wfile.write(b'catching up')

    with HTTPServer(('127.0.0.1', 0), Unavailable) as page:
        threading.Thread(target=page.handle_request, daemon=True).start()
        variables = Variables('neo.env', '', {'NEO_BIND': '127.0.0.1',
                                              'NEO_HTTP': '127.0.0.1:%d' % page.server_port})
        with pytest.raises(UsageError, match='not up to date after .*: catching up'):
            await_up_to_date(variables, timeout=1e-9)
