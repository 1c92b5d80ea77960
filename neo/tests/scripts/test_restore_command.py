"""What `neoctl restore` makes of its options.  neo/tests/server runs the restores."""
from pathlib import Path

import pytest

from ...configuration.conf_syntax import UsageError
from ...local.control import CONF
from ..ctl.prepared import command_of


def test_by_default_nothing_is_left_out_and_no_script_waits() -> None:
    request = command_of('restore').request()
    assert request.options.history and not request.options.lost_blobs
    assert request.wait == 0


def test_each_option_reaches_the_request() -> None:
    request = command_of('restore', '--at=0x0400000000000000', '--branch=2', '--no-history',
                         '--lost-blobs', '--lost-store=s3://blobs/site', '--wait=5', '-n').request()
    assert (request.wanted.at, request.wanted.branch) == ((4 << 56, 4 << 56), 2)
    assert request.options.lost_blobs and not request.options.history
    assert (request.lost_stores, request.wait) == ((('blobs', 'site'),), 5)
    assert request.is_preview


def test_the_address_of_another_cluster_does_not_restore_this_server(
        tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv('NEO_CTL_FILE', str(tmp_path / CONF))
    with pytest.raises(UsageError, match='runs on its machine'):
        command_of('-a', '127.0.0.1:1', 'restore', '-y').act()
