"""An operator adds a storage to a machine, as a program outside supervisor's group `neo`."""
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .mishaps import Operator

SECTION = 'operations', 'A second storage beside a bundle'
NODES = 'supervisorctl pid neo:master neo:storage_1 neo:admin'
ADDED = 'supervisorctl pid neo-storage_2'


def add_restart_and_uninstall(operator: 'Operator') -> None:
    """Begin with a cluster whose only storage is on the operator's machine."""
    lab, machine = operator.lab, operator.admin
    settings = lab.adapt(lab.manual.block(*SECTION), {'db1': lab.address(machine.name)})
    machine.write('/etc/neo/local.conf', '\n'.join(settings) + '\n')
    program = lab.manual.quoted(*SECTION, '/etc/supervisor')
    machine.write(program, '\n'.join(lab.manual.block(*SECTION, 1)))
    before = machine.run(NODES)
    operator.type(lab.manual.quoted(*SECTION, 'supervisorctl'))
    operator.sees('neoctl print node storage', r'PENDING \| \S+-storage2')
    operator.type('neoctl add %s-storage2' % lab.address(machine.name))
    assert machine.run(NODES) == before, 'other nodes were restarted'

    before = machine.run(ADDED)
    machine.run('echo "readers = 0" >>/etc/neo/local.conf')
    output = operator.type('neoctl deploy -y ' + lab.address(machine.name))
    assert 'is ignored' not in output, output
    assert machine.run(ADDED) != before, 'the storage still has its old settings'

    operator.type('neoctl uninstall --force -y')
    machine.run('! pgrep -a -u neo')
    machine.run('! supervisorctl status | grep neo')
    machine.run('test ! -e %s; test -e /etc/neo/uninstalled%s' % (program, program))
