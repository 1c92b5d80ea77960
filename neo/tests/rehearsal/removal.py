"""A machine is removed in the wrong order, by mistake, and after a theft."""
import re
import shlex
from typing import TYPE_CHECKING

from ..advice import advised

if TYPE_CHECKING:
    from .mishaps import Operator

CTL = 'neoctl -f neo-cluster/neoctl.conf '
SETTINGS = 'neo-cluster/settings/neo.conf'
REFUSAL = 'the bundle revokes db3, which is running, and still holds data or a vote'


def remove_in_the_wrong_order(operator: 'Operator') -> None:
    """Begin and end with a healthy cluster on db1, db2 and db3, which makes the backups.
    The directory is a recovered one."""
    said = operator.type('neoctl init --remove db3')
    keep = _neoctl(advised(said, 'To keep %s, run `neoctl init --add %s --dir %s`'))
    operator.refuses('neoctl deploy -n', REFUSAL)
    operator.refuses('neoctl deploy -y', REFUSAL)
    operator.refuses('neoctl deploy -y --withdraw-ca', REFUSAL)
    operator.type('scp neo-cluster/db1.tar db1:')
    operator.refuses('ssh db1 neoctl install db1.tar', REFUSAL)
    operator.type(keep)
    said = operator.refuses('neoctl deploy', 'db3 still uses a certificate')
    operator.type(_neoctl(advised(said, 'first run `neoctl deploy %s --dir %s`')))
    _deploy_to_all(operator)
    operator.sees('ssh db3 ls /etc/supervisor/conf.d', 'neobackup.conf')
    _steal_the_primary(operator, keep)
    _drop_afterwards(operator, keep)


def _drop_afterwards(operator: 'Operator', keep: str) -> None:
    operator.type('neoctl init --remove db3')
    said = operator.refuses('neoctl deploy', REFUSAL)
    operator.type(*['ssh db1 ' + command for command in re.findall('`(neoctl drop .*?)`', said)])
    operator.type('ssh db3 ' + _neoctl(advised(said, 'On %s, run `neoctl uninstall`')))
    operator.type('neoctl deploy -y')
    operator.sees(CTL + 'print summary --check', '^OK')
    operator.type(keep)
    _deploy_to_all(operator)


def _steal_the_primary(operator: 'Operator', keep: str) -> None:
    operator.type(CTL + 'set primary db3-master')
    operator.sees(CTL + 'print summary', 'any 1 storage, any 1 machine')
    said = operator.type('neoctl init --remove db3')
    revoke = _neoctl(advised(said, 'stolen, run `neoctl cert revoke %s --dir %s`'))
    operator.type(revoke)
    # A setting that needs restarts must not hold up the revocation.
    settings = operator.admin.run('cat ' + SETTINGS)
    operator.admin.write(SETTINGS, settings + '[storage on db1]\nfill-rate = 70\n')
    before = operator.pids()['db1 storage_1']
    operator.lab.say(operator.admin.attempt('neoctl deploy -y -t 3')[1])
    operator.sees(CTL + 'print summary --check', r'WARNING.*S\d is down.*it is revoked')
    assert operator.pids()['db1 storage_1'] == before, 'it was restarted without redundancy'
    operator.admin.write(SETTINGS, settings)

    # The machine is found again.
    operator.type(keep, revoke)
    said = operator.refuses('neoctl deploy', 'db3: the certificate in the bundle is revoked')
    operator.type(_neoctl(advised(said, 'stolen, first run `neoctl init --renew --dir %s`')))
    operator.type('neoctl deploy db3')
    _deploy_to_all(operator)


def revoke_dead_machines(operator: 'Operator') -> None:
    """Revoke db1 while the cluster serves, and then db2 while it is down."""
    for host, outcome in ('db1', 'still has the nodes of db1'), ('db2', 'have their bundles, but'):
        operator[host].power_off()
        operator.type('neoctl init --remove ' + host)
        output = operator.type('neoctl deploy -t 3 || true')
        assert outcome in output, output
        operator.type('ssh db3 cat /etc/neo/ca.crt | cmp neo-cluster/ca/ca.crt')


def _deploy_to_all(operator: 'Operator') -> None:
    operator.type('neoctl deploy -y')
    operator.sees(CTL + 'print summary', '^(?!.*(filling|refuse)).*any 1 storage, any 1 machine')


def _neoctl(words: list[str]) -> str:
    return shlex.join(['neoctl', *words])
