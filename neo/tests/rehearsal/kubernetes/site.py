"""The site of docs/kubernetes.md, its application, and the operator who follows that page."""
import re
import time
from functools import partial
from typing import Any

import yaml

from .. import terminal
from ..lab import wait_until
from ..mishaps import expect
from .cluster import Kubernetes
from .control_plane import STORE, STORE_PASSWORD, STORE_USER

PAGE = 'kubernetes'
INSTALL = 'Install'
PODS = 'neo-0', 'neo-1', 'neo-2'
# A command of the page that waits would otherwise never give up.
TIMEOUT = 'timeout 600 '


class Site:
    """`values` is the content of neo.yaml."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self.kubernetes = kubernetes
        self.lab = kubernetes.lab
        self.values: Any = yaml.safe_load(self.lab.manual.listing(PAGE, INSTALL, 'yaml'))
        self.values['env']['AWS_EC2_METADATA_DISABLED'] = 'true'
        self.application = kubernetes.application(self.values['image'])

    # -- the operator -----------------------------------------------------------------------------
    def save(self, **changes: object) -> None:
        self.values |= changes
        self.kubernetes.workstation.write('neo.yaml', yaml.safe_dump(self.values))

    def write_credentials(self) -> None:
        text, = self.lab.adapt([self.lab.manual.listing(PAGE, INSTALL, 'ini')], {
            'https://' + STORE: 'http://%s:9000' % STORE,
            'ACCESS_KEY': STORE_USER, 'SECRET_KEY': STORE_PASSWORD})
        self.kubernetes.workstation.write('backup-aws.conf', text)

    def install(self) -> str:
        """Return what the commands have printed."""
        self.follow(INSTALL)
        self.save()
        self.write_credentials()
        printed = self.follow(INSTALL, 1)
        expect('RUNNING' in printed, 'the site is not running')
        return printed

    def command(self, heading: str, start: str, number: int = 0) -> str:
        """Return the command that begins with `start` in a block of the page."""
        command, = [command for command in self.lab.manual.block(PAGE, heading, number)
                    if command.startswith(start)]
        return command

    def follow(self, heading: str, number: int = 0, node: str = '') -> str:
        """Type a block of the page."""
        return self.kubernetes.type(*[
            TIMEOUT + command.replace('NODE', node) if command.startswith('kubectl') else command
            for command in self.lab.manual.block(PAGE, heading, number)])

    def converse(self, command: str) -> str:
        """The page has the applications stopped beforehand."""
        return terminal.converse(self.lab, self.kubernetes.workstation, command, lambda: None)

    def expect_refusal(self, command: str, reason: str) -> None:
        output = self.kubernetes.type('if %s; then false; fi' % command)
        expect(reason in output, 'the refusal does not say `%s`' % reason)

    # -- the cluster ------------------------------------------------------------------------------
    def neoctl(self, arguments: str, pod: str = PODS[0]) -> str:
        return self.kubernetes.run('timeout 60 kubectl exec %s -- neoctl %s' % (pod, arguments))

    def expect_ok(self) -> None:
        """Wait until all pods are ready, and each of them reports a site without problems."""
        pods = PODS[:self.values['replicas']]

        def check() -> None:
            self.kubernetes.run('kubectl wait --for condition=Ready pod ' + ' '.join(pods))
            for pod in pods:
                self.neoctl('print summary --check', pod)
            summary = self.neoctl('print summary')
            expect(len(pods) == 1 or 'any 1 machine' in summary, summary)
        wait_until(check, 400)

    def wait_for_log(self, pod: str, text: str) -> None:
        def check() -> None:
            log = self.kubernetes.run('kubectl logs ' + pod)
            expect(text in log, 'the log of %s lacks `%s`:\n%s' % (pod, text, log[-3000:]))
        wait_until(check)

    def wait_for_servers(self) -> None:
        """Wait until all pods run, and can reach each other."""
        live = ' '.join('%s.neo:9998/live' % pod for pod in PODS)
        for pod in PODS:
            script = 'kubectl exec %s -- curl --fail --fail-early --max-time 5 %s' % (pod, live)
            wait_until(partial(self.kubernetes.run, script))

    def pass_a_second(self) -> float:
        """Return the end of this second, once later commits have been acknowledged."""
        end = int(time.time()) + 1
        wait_until(lambda: expect(time.time() > end, 'the second has not passed'))
        self.application.expect_commits()
        return end

    # -- the backup -------------------------------------------------------------------------------
    def writer(self) -> str:
        """Return the pod that writes the backup. Only that one keeps a claim in this file."""
        def has_claim(pod: str) -> bool:
            script = 'kubectl exec %s -- grep : backup-writer.json' % pod
            return not self.kubernetes.workstation.attempt(script)[0]

        def find() -> None:
            found[:] = filter(has_claim, PODS)
            expect(len(found) == 1, 'the writers of the backup are %s' % found)
        found: list[str] = []
        wait_until(find)
        return found[0]

    def generations(self) -> set[str]:
        prefix = self.values['backup']['url'].rpartition('/')[2]
        return {path.name for path in (self.kubernetes.bucket / prefix).glob('[0-9]*')}

    def wait_for_backup(self, pod: str = PODS[0]) -> None:
        """Wait until the backup has all commits so far, as this pod reports it."""
        tid, = re.findall(r'last_tid = (\S+)', self.neoctl('print ids', pod))

        def check() -> None:
            summary = self.neoctl('print summary', pod)
            saved = re.findall(r'(?m)^backup .* up to (0x\w+)', summary)
            expect(saved and int(saved[0], 16) >= int(tid, 16), summary)
        wait_until(check)
