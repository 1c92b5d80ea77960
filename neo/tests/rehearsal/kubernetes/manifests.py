"""deploy/kubernetes, by docs/kubernetes-manifests.md, until its site moves to the chart."""
import re
from functools import partial

import yaml

from ..compose import PAGE
from ..lab import Lab, wait_until
from ..mishaps import expect
from .cluster import Kubernetes, open_kubernetes
from .site import PODS, TIMEOUT, Site

INSTALL, UPDATE, ADD = 'Kubernetes', 'Update or drain pods', 'Add a pod'
REPLACE = 'Replace a dead node or a lost volume'
BACKUP, MOVE = 'Back up and restore', 'Move to the chart'
RESTORED = 'is restored and compared'


class Manifests:
    """`site` has the checks that also hold for the chart."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self.kubernetes = kubernetes
        self.lab = kubernetes.lab
        self.site = Site(kubernetes)
        self.site.values['replicas'] = len(PODS)
        self.application = self.site.application

    # -- the operator -----------------------------------------------------------------------------
    def block(self, heading: str, start: str) -> list[str]:
        """Return the block whose first command begins with `start`."""
        commands, = [commands for commands in self.lab.manual.blocks(PAGE, heading)
                     if commands[0].startswith(start)]
        return commands

    def type(self, commands: list[str]) -> str:
        return self.kubernetes.type(*[TIMEOUT + command if command.startswith('kubectl')
                                      else command for command in commands])

    def edit(self, name: str, expression: str) -> None:
        self.kubernetes.type("sed -i -E '%s' deploy/kubernetes/%s" % (expression, name))

    def apply(self) -> None:
        self.type([self.lab.manual.quoted(PAGE, UPDATE, 'kubectl apply')])

    def use_number(self, number: int) -> None:
        self.edit('backup.yaml', 's,main/[0-9]+$,main/%d,' % number)
        self.apply()

    def run_job(self, commands: list[str], succeeds: bool, text: str) -> None:
        job = 'job/' + commands[0].split()[3]
        self.type(commands)
        wait_until(partial(self.kubernetes.run, "kubectl get %s --output jsonpath='{.status}'"
                           """ | grep -E '"(succeeded|failed)"'""" % job))
        has_succeeded = 'succeeded' in self.kubernetes.get(job)['status']
        log = self.kubernetes.type('kubectl logs ' + job, 'kubectl delete ' + job)
        expect(has_succeeded == succeeds and text in log, '%s has ended otherwise' % job)

    def back_up(self, succeeds: bool = True, text: str = 'has cluster main up to') -> None:
        self.run_job([self.lab.manual.quoted(PAGE, BACKUP, 'kubectl create job')], succeeds, text)

    def restore(self, succeeds: bool = True, text: str = RESTORED) -> None:
        self.run_job(self.block(BACKUP, 'kubectl create job'), succeeds, text)

    def wait_for_answer(self, arguments: str, text: str, pod: str = PODS[0]) -> str:
        """Repeat a command of neoctl, which may fail, until its output has this text."""
        def check() -> None:
            outputs.append(self.site.neoctl(arguments + ' 2>&1 || true', pod))
            expect(text in outputs[-1], outputs[-1])
        outputs: list[str] = []
        wait_until(check)
        self.lab.say('neoctl %s\n%s' % (arguments, outputs[-1]))
        return outputs[-1]

    def discard_volume(self, pod: str) -> None:
        self.type([command.replace('neo-1', pod)
                   for command in self.block(REPLACE, 'kubectl delete pvc')])

    def lose_node(self, pod: str) -> None:
        node = self.kubernetes.node_of(pod)
        node.cut_power()
        delete_node = self.lab.manual.quoted(PAGE, REPLACE, 'kubectl delete node')
        self.type([delete_node.replace('NODE', node.name)])
        self.discard_volume(pod)
        node.replace_disk()
        node.boot()

    def reopen(self, number: int) -> None:
        """Take the steps that follow a restore."""
        self.use_number(number)
        self.application.start()
        self.site.converse(self.lab.manual.quoted(PAGE, BACKUP, 'kubectl exec'))
        self.back_up()

    # -- the steps --------------------------------------------------------------------------------
    def install(self) -> None:
        self.kubernetes.push_image(self.site.values['image'].rpartition(':')[2])
        self.site.write_credentials()
        self.lab.substitute('NEO_MASTERS of the manifests has no ports')
        self.edit('neo.yaml', r'/NEO_MASTERS/s/:10000//g; /NEO_CLUSTER/a\  '
                  'AWS_EC2_METADATA_DISABLED: "true"')
        summary = self.type(self.block(INSTALL, '[ -e backup.key ]'))
        expect('any 1 storage, any 1 machine' in summary and 'none is known' in summary, summary)
        self.site.expect_refusal('kubectl exec neo-0 -- env NEO_SECRET_FILE= neobackup /var/tmp/b',
                                 'uses a secret, but this node has none')
        self.application.start()
        self.back_up()

    def update(self) -> None:
        self.kubernetes.run('podman push neo %s-next' % self.site.values['image'])
        self.edit('kustomization.yaml', r's/(newTag: "[^"]*)/\1-next/')
        with self.application.undisturbed('the update'):
            self.apply()
            self.type(['kubectl rollout status statefulset/neo'])
        for container in self.kubernetes.get('pod/neo-0')['spec']['containers']:
            expect(container['image'].endswith('-next'), 'neo-0 was not updated')

    def drain(self) -> None:
        node = self.kubernetes.node_of('neo-1').name
        with self.application.undisturbed('the drain'):
            self.type([command.replace('NODE', node)
                       for command in self.block(UPDATE, 'kubectl drain')])
            self.application.expect_commits()
            self.type(['kubectl uncordon ' + node])

    def replace_a_dead_node(self) -> None:
        """It is that of the pod in which the page types its commands."""
        lost, = re.findall(r'(?m)^(S\d+) .* neo-0 ', self.site.neoctl('print node storage'))
        with self.application.undisturbed('the replacement of neo-0'):
            self.lose_node('neo-0')
            self.wait_for_answer('print node storage', 'PENDING', 'neo-1')
            self.type([command.replace('S2', lost).replace('neo-0', 'neo-1')
                       for command in self.block(REPLACE, 'kubectl exec')])

    def stop_and_start(self) -> None:
        """All pods get new addresses."""
        self.application.stop()
        self.type(['kubectl scale statefulset/neo --replicas 0',
                   'kubectl wait --for delete --timeout 5m pods -l app=neo'])
        self.apply()
        self.site.expect_ok()
        self.application.start()

    def lose_two_volumes(self) -> None:
        """The new masters meet the survivor, and remember its cluster after it is emptied."""
        self.application.stop()
        self.back_up()
        self.run_job(['kubectl create job check --from=cronjob/neo-backup-check'], True, 'equals')
        # Both at once: otherwise the first new storage would join the cluster.
        self.kubernetes.type('kubectl delete pvc/data-neo-1 pvc/data-neo-2 pod/neo-1 pod/neo-2')
        self.wait_for_answer('print node storage', 'PENDING')
        self.wait_for_answer('start --force -n', 'no connected storage has')
        self.discard_volume('neo-0')
        self.wait_for_answer('start --force -n', 'EMPTY')
        self.site.converse(*self.block(BACKUP, 'kubectl exec'))
        self.restore()
        self.reopen(2)

    def lose_everything(self) -> None:
        """The checkout still has the first number."""
        self.application.stop()
        self.back_up()
        self.kubernetes.replace()
        self.edit('backup.yaml', 's,main/2$,main/1,')
        self.type(self.block(INSTALL, '[ -e backup.key ]'))
        self.restore(False, 's3://backups/main/2 has a later number')
        self.use_number(2)
        self.restore()
        self.reopen(3)

    def add_and_remove_a_pod(self) -> None:
        """The masters' list is stored from then on."""
        self.kubernetes.let_control_take_pods()
        with self.application.undisturbed('the fourth pod'):
            self.edit('neo.yaml', 's/replicas: 3/replicas: 4/')
            self.apply()
            self.wait_for_answer('print node storage', 'PENDING')
            wait_until(partial(self.kubernetes.run, 'kubectl exec neo-0 -- getent hosts neo-3.neo'))
            self.type([*self.block(ADD, 'kubectl exec'), 'kubectl rollout status statefulset/neo'])
            nodes = re.findall(r'(?m)^([SM]\d+) .* neo-3\b', self.site.neoctl('print node'))
            for node in nodes:
                self.type(['kubectl exec neo-0 -- neoctl drop -y ' + node])
            wait_until(lambda: expect(
                ' neo-3 ' not in self.site.neoctl('print node storage'), 'neo-3 still has data'))
            self.edit('neo.yaml', 's/replicas: 4/replicas: 3/')
            self.apply()
            self.type(['kubectl delete pvc/data-neo-3'])

    def move_to_the_chart(self) -> None:
        claims = self._volumes()
        self.site.values = yaml.safe_load(self.lab.manual.listing(PAGE, MOVE, 'yaml'))
        self.site.values['env']['AWS_EC2_METADATA_DISABLED'] = 'true'
        self.site.save()
        with self.application.undisturbed('the move'):
            self.type(self.block(MOVE, 'helm template'))
        for pod in PODS:
            container, = self.kubernetes.get('pod/' + pod)['spec']['containers']
            expect(container['command'] == ['neoserver'], pod + ' was not replaced')
        expect(self._volumes() == claims, 'the chart has other volumes')
        wait_until(lambda: expect(self.site.generations(), 'the chart has no backup'))
        self.site.wait_for_backup()
        self.type(self.block(MOVE, 'kubectl delete cronjob'))
        source = self.lab.manual.quoted(PAGE, MOVE, '--from')
        self.type(['kubectl exec neo-0 -- neoctl restore --in-place -n ' + source])

    def _volumes(self) -> list[str]:
        return [claim['spec']['volumeName'] for claim in self.kubernetes.get('pvc')['items']]


STEPS = (Manifests.install, Manifests.update, Manifests.drain, Manifests.replace_a_dead_node,
         Manifests.stop_and_start, Manifests.lose_two_volumes, Manifests.lose_everything,
         Manifests.add_and_remove_a_pod, Manifests.move_to_the_chart)


def rehearse(lab: Lab) -> None:
    with open_kubernetes(lab) as kubernetes:
        manifests = Manifests(kubernetes)
        for step in STEPS:
            lab.say('---- ' + step.__name__)
            step(manifests)
            manifests.site.expect_ok()
        manifests.application.stop()
        manifests.application.start()       # a new process reads every commit from the pods
