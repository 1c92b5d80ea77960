"""The site is restored from its bucket, or continues from its last volume."""
import re
import time
from functools import partial
from pathlib import Path

from ..lab import wait_until
from ..mishaps import expect
from ..terminal import time_argument
from .accidents import REPLACE
from .site import PAGE, PODS, Site

LAST_NIGHT = 'Go back to last night'
LOSS = 'Restore after losing the volumes'
SURVIVOR = 'operations', 'Two of three volumes are lost'
IN_DOCKER, IN_POD = 'docker exec -it NEO', 'kubectl exec -it neo-0 --'
LAST_MINUTE = 65.0      # seconds: the backup's interval, and the time that it takes to upload
SURVIVING = ['python3', '-c', Path(__file__).with_name('survivor.py').read_text()]


def last_night(site: Site) -> None:
    evening = site.pass_a_second()
    site.application.stop()
    command = site.command(LAST_NIGHT, 'kubectl').partition(' --at ')[0]
    # A time includes the whole of its second.
    site.converse('%s --at %s' % (command, time_argument(evening - 1)))
    site.application.start_after_restore(evening)
    site.converse(site.command(LAST_NIGHT, 'kubectl', 1))
    site.wait_for_backup()


def _lose(site: Site, *pods: str) -> float:
    """Cut the power of their nodes, and return the time of that."""
    nodes = [site.kubernetes.node_of(pod) for pod in pods]
    site.application.expect_commits()
    for node in nodes:
        node.cut_power()
    lost_at = time.time()
    site.application.abandon()
    return lost_at


def _restore(site: Site, lost_at: float) -> None:
    dialog = site.converse(site.command(LOSS, 'kubectl', 1))
    expect('may have commits' not in dialog, 'the restore warns of commits on empty volumes')
    site.application.start_after_restore(lost_at, may_lose=LAST_MINUTE)
    site.converse(site.lab.manual.quoted(PAGE, LOSS, 'kubectl exec'))
    site.wait_for_backup()


def lose_two_volumes(site: Site) -> None:
    pods = PODS[1:]
    nodes = [site.kubernetes.node_of(pod) for pod in pods]
    lost_at = _lose(site, *pods)
    for node in nodes:
        site.follow(REPLACE, 0, node.name)
    for pod in pods:
        site.kubernetes.type(site.command(REPLACE, 'kubectl', 1).replace('neo-1', pod))
    for node in nodes:
        node.replace_disk()
        node.boot()
    site.wait_for_servers()
    force, = site.lab.manual.block(*SURVIVOR)
    site.converse(force.replace(IN_DOCKER, IN_POD))
    site.application.start_after_restore(lost_at)
    resume = site.lab.manual.quoted(*SURVIVOR, IN_DOCKER + ' neoctl resume')
    site.converse(resume.replace(IN_DOCKER, IN_POD))
    site.wait_for_backup()


def lose_everything(site: Site) -> None:
    """Only the bucket, the registry and the operator's files are left."""
    lost_at = _lose(site, *PODS)
    site.kubernetes.replace()
    _expect_no_new_key(site)
    site.follow(LOSS)
    _restore(site, lost_at)
    _remove_old_backup(site)


def _expect_no_new_key(site: Site) -> None:
    """Paste the block whole, as an operator would who has not fetched the key."""
    site.kubernetes.run('mv backup.key kept.key')
    site.expect_refusal(site.lab.manual.script(PAGE, LOSS).strip(), 'backup.key is missing')
    site.kubernetes.run('test ! -e backup.key && mv kept.key backup.key')
    expect(not site.kubernetes.get('secrets')['items'], 'the block has continued without the key')


def _remove_old_backup(site: Site) -> None:
    def expect_line(pod: str) -> None:
        summary = site.neoctl('print summary', pod)
        commands[:] = re.findall(r'(?m)^old backup \S+ \([\d.]+ \w+\) .*`(neobackup .*)`', summary)
        expect(len(commands) == 1, summary)

    def expect_no_line() -> None:
        summary = site.neoctl('print summary')
        expect('old backup' not in summary, summary)

    commands: list[str] = []
    for pod in PODS:
        wait_until(partial(expect_line, pod))
    site.expect_ok()
    command, = commands
    in_use = site.generations() - {command.rpartition('/')[2]}
    dialog = site.converse('%s %s' % (IN_POD, command))
    expect('(yes/no)' in dialog, 'the removal has not asked')
    expect(len(in_use) == 1 and site.generations() == in_use,
           'the bucket has %s' % site.generations())
    wait_until(expect_no_line)
    site.wait_for_backup()


def lose_the_namespace(site: Site) -> None:
    """An application survives, as one in another namespace would."""
    def expect_line(text: str, after: int = 0) -> None:
        lines = kubernetes.run('kubectl logs survivor').splitlines()[after:]
        expect(any(text in line for line in lines), 'the survivor says:\n' + '\n'.join(lines[-5:]))

    kubernetes = site.kubernetes
    kubernetes.start_pod('survivor', site.values['image'], SURVIVING)
    wait_until(partial(expect_line, 'connected'))
    site.application.stop()
    lost_at = time.time()
    site.lab.substitute('the objects of the namespace are deleted one by one, as it is `default`')
    kubernetes.type('kubectl delete statefulset,poddisruptionbudget,secret --all',
                    'kubectl delete service/neo configmap/neo',
                    'kubectl delete pvc --all --timeout 5m')

    site.follow(LOSS)
    expect('neoctl restore --in-place' in site.neoctl('print summary'),
           'the summary does not name the restore')
    refusal = kubernetes.try_application(site.values['image'])
    expect('neoctl restore --in-place' in refusal, 'an empty site has opened:\n' + refusal)
    _restore(site, lost_at)

    before = len(kubernetes.run('kubectl logs survivor').splitlines())
    wait_until(partial(expect_line, 'restart the application', before))
    said = kubernetes.type('kubectl logs survivor --tail 3')
    expect('switchover' not in said, 'the survivor is told of switchovers')
    kubernetes.run('kubectl delete pod survivor')
