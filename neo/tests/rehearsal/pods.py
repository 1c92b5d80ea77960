"""The Kubernetes procedures of docs/kubernetes-manifests.md, with Podman's pods and an application."""
import os
import re
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from ..containers.manifests import parse
from ..forkserver import enter
from ..servers.forwarding import LOOPBACK, forwarded
from ..servers.s3_server import ADMINISTRATOR
from ..servers.seaweedfs import SeaweedFS, isolate_aws
from .compose import PAGE
from .kubelet import GATEWAY, Kubelet
from .lab import Lab, wait_until
from .mishaps import expect
from .podman import open_podman

PODS = 'neo-0', 'neo-1', 'neo-2'
BACKUP = 'Back up and restore'
COMMITTER = ['python3', '-c', Path(__file__).with_name('committer.py').read_text()]
RELAY = 'socat TCP-LISTEN:{port},bind={address},ip-freebind,fork TCP:127.0.0.1:{port} 2>/dev/null &'


class Application:
    """A pod that runs committer.py with the settings of the backup."""

    def __init__(self, kubelet: Kubelet) -> None:
        self._kubelet = kubelet
        self._container = ''
        self._acknowledged = 0

    def start(self) -> None:
        self._container = self._kubelet.create_job('application', 'neo-backup', command=COMMITTER)
        self.expect_commits()
        found = self._last('found')
        expect(found - self._acknowledged in (0, 1),
               'the cluster has %d of %d commits' % (found, self._acknowledged))

    def stop(self) -> None:
        self._kubelet.machine.run('podman kill %s; podman wait $_' % self._container)
        self._acknowledged = self._last('committed')

    def expect_commits(self) -> None:
        before = self._last('committed')
        wait_until(lambda: expect(self._last('committed') > before + 5, 'nothing is committed'))

    def _last(self, word: str) -> int:
        log = self._kubelet.machine.run('podman logs ' + self._container)
        return max(map(int, re.findall(r'^%s (\d+)' % word, log, re.M)), default=0)


class Pods:

    def __init__(self, kubelet: Kubelet) -> None:
        self._kubelet, self._lab, self._machine = kubelet, kubelet.lab, kubelet.machine
        self._application = Application(kubelet)

    def _exec(self, *commands: str) -> str:
        podman = 'podman exec neo-0-' + self._kubelet.containers[0]['name']
        return self._lab.type(self._machine, commands, {'kubectl exec neo-0 --': podman})

    def _expect_exit(self, container: str, status: int, text: str) -> None:
        found = int(self._machine.run('podman wait ' + container))
        log = self._lab.type(self._machine, ['podman logs ' + container])
        expect(found == status and text in log, '%s has exited with %d' % (container, found))

    def _run_job(self, command: str, status: int, text: str) -> None:
        (job, cron_job), = re.findall(r'^kubectl create job (\S+) --from=cronjob/(\S+)$', command)
        self._expect_exit(self._kubelet.create_job(job, cron_job), status, text)

    def expect_ok(self) -> None:
        def check() -> None:
            status = self._machine.run('curl -s %s:9998/status' % self._kubelet.addresses['neo-1'])
            expect('"status": "OK"' in status, status)
        self._kubelet.wait_ready(*PODS)
        self._application.expect_commits()
        wait_until(check)

    def start(self) -> None:
        kubelet = self._kubelet
        make_key, *secrets, apply, _, show = self._lab.manual.block(PAGE, 'Kubernetes')
        built = self._machine.run(apply.replace('apply -k', 'kustomize'))
        expect(parse(built) == kubelet.resources, 'kubectl would apply other resources: ' + built)
        self._lab.substitute('kubectl gives the Secrets to Podman')
        secrets = [it + ' --dry-run=client -o yaml | podman kube play -' for it in secrets]
        self._lab.type(self._machine, [make_key, *secrets])
        kubelet.create('neo-0')
        kubelet.wait_unready('neo-0', 'no primary master')
        for pod in PODS[1:]:
            kubelet.create(pod)
        kubelet.wait_ready(*PODS)
        self._application.start()
        wait_until(lambda: expect('any 1 storage, any 1 machine' in self._exec(show),
                                  'the cluster would not survive the loss of a pod'))
        for container in kubelet.containers:
            kubelet.podman.expect_confined('neo-0-' + container['name'])
        expect('none is known' in self._exec(show), 'the summary does not miss the backup')
        back_up = self._lab.manual.quoted(PAGE, BACKUP, 'kubectl create job')
        self._run_job(back_up, 0, 'has cluster main up to')

    def refuse_a_stranger(self) -> None:
        command = ['env', 'NEO_SECRET_FILE=', 'NEO_WAIT_TIMEOUT=1s', *COMMITTER]
        stranger = self._kubelet.create_job('stranger', 'neo-backup', command=command)
        self._expect_exit(stranger, 1, 'uses a secret, but this node has none')

    def kill(self) -> None:
        for container in self._kubelet.containers:
            self._kubelet.podman.kill('neo-0-' + container['name'])

    def update(self) -> None:
        """Commits go on without a pod only if the one before it has caught up."""
        for pod in reversed(PODS):
            self._kubelet.delete(pod)
            self._application.expect_commits()
            self._kubelet.create(pod)
            wait_until(partial(self._expect_joined, pod))
            self._kubelet.wait_ready(pod)

    def _expect_joined(self, pod: str) -> None:
        """The readiness probe's delay leaves time for this."""
        log = self._machine.run('podman logs %s-storage' % pod)
        expect(len(set(re.findall(r'joined (M\d+)', log))) == len(PODS), log)

    def lose_a_volume(self) -> None:
        storages = self._exec('kubectl exec neo-0 -- neoctl print node storage')
        lost, = re.findall(r'^(S\d+) .* neo-1 ', storages, re.M)
        self._kubelet.delete('neo-1')
        self._machine.run('podman volume rm data-neo-1')
        self._application.expect_commits()
        self._kubelet.create('neo-1')
        self._kubelet.wait_unready('neo-1', 'has no partitions')
        commands = self._lab.manual.block(PAGE, 'Replace a lost volume')
        self._exec(*[command.replace('S2', lost) for command in commands])
        self._kubelet.wait_ready(*PODS)
        self._kubelet.delete('neo-2')
        self._application.expect_commits()
        self._kubelet.create('neo-2')

    def swap_addresses(self) -> None:
        addresses = [self._kubelet.addresses[pod] for pod in PODS]
        self._application.stop()
        self._kubelet.delete(*PODS)
        for number, pod in enumerate(PODS):
            self._kubelet.create(pod, addresses[number - 1])
        self._kubelet.wait_ready(*PODS)
        self._application.start()

    def add_a_pod(self) -> None:
        self._kubelet.create('neo-3')
        self._kubelet.wait_unready('neo-3', 'has no partitions')
        self._exec(*self._lab.manual.block(PAGE, 'Add a pod'))
        self._kubelet.wait_ready('neo-3')

    def lose_all_volumes(self) -> None:
        kubelet, manual = self._kubelet, self._lab.manual
        back_up = manual.quoted(PAGE, BACKUP, 'kubectl create job')
        self._application.stop()
        self._run_job(back_up, 0, 'has cluster main up to')
        self._run_job(back_up + '-check', 0, 'equals cluster main')
        kubelet.delete('neo-3', *PODS)
        for pod in PODS:
            self._machine.run('podman volume rm data-' + pod)
            kubelet.create(pod)
        kubelet.wait_ready(*PODS)
        self._run_job(back_up, 1, 'another cluster')
        self._run_job(manual.block(PAGE, BACKUP)[0], 0, 'is restored and compared')
        kubelet.resources['ConfigMap/neo-backup']['data']['BACKUP_URL'] = 's3://backups/main/2'
        self._application.start()
        self._exec(manual.quoted(PAGE, BACKUP, 'kubectl exec'))
        self._run_job(back_up, 0, 'has cluster main up to')


def rehearse(lab: Lab) -> None:
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    lab.substitute("the pods' bucket is in SeaweedFS")
    with (open_podman(lab) as podman, SeaweedFS() as store,
          open('/proc/%d/ns/net' % podman.machine.pid) as network,
          forwarded(store.endpoint, partial(enter, network.fileno()))):
        store.client().create_bucket(Bucket='backups')
        podman.machine.run(RELAY.format(port=urlsplit(store.endpoint).port, address=GATEWAY))
        podman.machine.write('backup-aws.conf', '%sendpoint_url = %s\n' % (
            ADMINISTRATOR.profile('profile neobackup'), store.endpoint.replace(LOOPBACK, GATEWAY)))
        lab.type(podman.machine, [lab.manual.quoted(PAGE, 'Kubernetes', 'make image')])
        pods = Pods(Kubelet(podman))
        for step in (pods.start, pods.refuse_a_stranger, pods.kill, pods.update, pods.lose_a_volume,
                     pods.swap_addresses, pods.add_a_pod, pods.lose_all_volumes):
            step()
            pods.expect_ok()
