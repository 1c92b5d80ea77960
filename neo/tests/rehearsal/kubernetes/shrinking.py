"""The site goes back to one pod, and grows again on the claims that Kubernetes has kept."""
from ..lab import wait_until
from ..mishaps import expect
from .changes import GROW
from .site import PAGE, PODS, Site

SHRINK = 'Go back to one pod'
COMMAND, UPGRADE, ROLLBACK = range(3)           # the blocks of that section
ADVICE = 'deploy all servers again'


def shrink_and_grow(site: Site) -> None:
    generations = site.generations()
    _shrink(site)
    _roll_back_to_three(site)
    _roll_back_without_the_command(site)
    expect(site.generations() == generations, 'the backup has begun a new generation')


def _shrink(site: Site) -> None:
    command = site.command(SHRINK, 'kubectl exec', COMMAND)
    in_other_pod = command.replace('-it ' + PODS[0], PODS[1])
    site.expect_refusal(in_other_pod, 'run this command on ' + PODS[0])
    with site.application.undisturbed('the scale-down'):
        site.converse(command)
        site.save(replicas=1)
        site.follow(SHRINK, UPGRADE)
    site.expect_ok()
    site.kubernetes.run('kubectl get pvc data-%s data-%s' % PODS[1:])
    site.application.expect_commits()           # edits that only the first volume has


def _roll_back_to_three(site: Site) -> None:
    site.save(replicas=3)
    with site.application.undisturbed('the growth on the kept claims'):
        site.follow(SHRINK, ROLLBACK)
        site.wait_for_log(PODS[0], site.lab.manual.quoted(PAGE, GROW, 'the site now'))
    site.expect_ok()


def _roll_back_without_the_command(site: Site) -> None:
    """The previous revision has one pod."""
    def check_summary() -> None:
        summary = site.neoctl('print summary || true')
        expect(ADVICE in summary, summary)

    site.application.stop()
    site.kubernetes.type(site.command(SHRINK, 'helm rollback', ROLLBACK))
    site.wait_for_log(PODS[0], ADVICE)
    wait_until(check_summary)
    site.follow(SHRINK, ROLLBACK)
    site.application.start()
