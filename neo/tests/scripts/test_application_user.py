"""Which user gets the key when `neoctl install application.tar` is repeated."""
import os
import pwd

import pytest

from ...configuration.conf_syntax import UsageError
from ...setup.install.application import _check_same_user, _user
from .test_zope_conf import FILE, MAIN, conf_of


def owned(path):
    """Give the file an owner other than root, and return the owner's name."""
    if os.geteuid() == 0:
        os.chown(path, pwd.getpwnam('nobody').pw_uid, -1)
    return path.owner()


def test_the_key_is_only_protected_while_the_previous_user_has_it(tmp_path):
    key = tmp_path / 'application.key'
    key.touch()
    owner = owned(key)
    with pytest.raises(UsageError, match='user %s would lose the secret' % owner):
        _check_same_user('root', owner, str(key))
    _check_same_user(owner, owner, str(key))
    _check_same_user(owner, 'root', str(key))       # after the advised chown
    key.unlink()
    _check_same_user(owner, owner, str(key))        # a lost key can be installed again


def test_another_instance_is_not_assumed_to_run_as_the_previous_user(tmp_path):
    conf = conf_of(tmp_path, MAIN % FILE % '')
    owner = owned(tmp_path / 'zope.conf')
    assert _user(None, 'root', conf) == owner
    assert _user(None, 'root', None) == 'root'
