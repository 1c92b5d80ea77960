"""Copies of production that start from its bucket. Production keeps committing meanwhile."""
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager

import yaml

from ..lab import wait_until
from ..mishaps import expect
from .site import PAGE, PODS, TIMEOUT, Site

STAGING, LAPTOP = 'Make a staging copy', 'Copy production to a laptop'
POD = 'staging-neo-0'
# A backend that checks the items of committer.py, and only reads.
READER = 'python3 -c ' + shlex.quote('''
import ZODB.config
db = ZODB.config.databaseFromString("""%import neo.client
<zodb>
    <NEOStorageFromEnvironment/>
</zodb>""")
items = db.open().root()["items"]
assert [list(item) for item in items.values()] == [[number] for number in range(len(items))]
print("found", len(items))
db.close()
''')


def _saved_commits(site: Site) -> int:
    """Return a number of commits that the backup has."""
    site.application.expect_commits()
    acknowledged = site.application.acknowledged
    site.wait_for_backup()
    return acknowledged


def _expect_commits(site: Site, command: str, least: int) -> int:
    """Run READER after this beginning of a command, and return how many commits it has found."""
    number, = re.findall(r'(?m)^found (\d+)$', site.kubernetes.run('%s %s' % (command, READER)))
    expect(int(number) >= least, 'the copy has %s commits, not %d' % (number, least))
    site.lab.say('the copy has %s commits' % number)
    return int(number)


@contextmanager
def _unharmed_backup(site: Site) -> Iterator[None]:
    generations = site.generations()
    yield
    expect(site.generations() == generations, 'the copy has begun a generation of the backup')
    site.kubernetes.type('kubectl exec %s -- neobackup --check %s'
                         % (PODS[0], site.values['backup']['url']))


def staging(site: Site) -> None:
    kubernetes = site.kubernetes
    values = yaml.safe_load(site.lab.manual.listing(PAGE, STAGING, 'yaml'))
    expect(values['stagingFrom'] == site.values['backup']['url'], 'the page names another backup')
    values['env'] = {'AWS_EC2_METADATA_DISABLED': 'true'}
    kubernetes.workstation.write('staging.yaml', yaml.safe_dump(values))
    saved = _saved_commits(site)

    with _unharmed_backup(site), site.application.undisturbed('the staging copy'):
        expect('STAGING COPY' in site.follow(STAGING), "Helm's notes do not name the copy")
        kubernetes.type('kubectl exec %s -- neoctl print summary --check' % POD)
        backend = _backend_in_pod(site)
        status, refusal = kubernetes.workstation.attempt('%s %s' % (backend, READER))
        expect(status and 'NEO_ALLOW_STAGING' in refusal, 'a backend was not refused:\n' + refusal)
        backend += ' ' + site.lab.manual.quoted(PAGE, STAGING, 'NEO_ALLOW_STAGING')
        found = _expect_commits(site, backend, saved)

        saved = _saved_commits(site)
        site.converse(site.command(STAGING, 'kubectl', 1))
        _expect_commits(site, backend, max(saved, found + 1))
        site.follow(STAGING, 2)


def _backend_in_pod(site: Site) -> str:
    """Return the beginning of a command that has only the variables and the secret of a backend."""
    kubernetes = site.kubernetes
    secrets = [kubernetes.get('secret/' + name)['data']['secret']
               for name in ('neo-client', 'staging-neo-client')]
    expect(secrets[0] != secrets[1], "staging's backends have the secret of production's")
    kubernetes.run("kubectl exec %s -- sh -c 'echo %s | base64 -d > /var/tmp/client'"
                   % (POD, secrets[1]))
    variables = kubernetes.get('configmap/staging-neo')['data']
    variables['NEO_SECRET_FILE'] = '/var/tmp/client'
    return TIMEOUT + 'kubectl exec %s -- env -i PATH=/opt/neo/bin %s' % (
        POD, shlex.join('%s=%s' % item for item in variables.items()))


def laptop(site: Site) -> None:
    """The workstation is the laptop."""
    kubernetes = site.kubernetes
    manual = site.lab.manual
    network = '--network host --add-host neo:127.0.0.1'         # the lab's bucket is only there
    commands = site.lab.adapt(
        [*manual.block('staging', LAPTOP), *manual.block('staging', LAPTOP, 2)],
        {'docker ': 'podman ', '--network laptop': network,
         's3://BUCKET/PREFIX': site.values['backup']['url']})
    complete = manual.quoted('staging', LAPTOP, 'this staging copy')
    options = [manual.quoted('staging', LAPTOP, start) for start in ('--network', '-v')]
    backend = 'podman run --rm %s neo' % ' '.join(options).replace('--network laptop', network)

    def check_log() -> None:
        log = kubernetes.run('podman logs neo')
        expect(complete in log, 'the copy is not complete:\n' + log[-3000:])

    saved = _saved_commits(site)
    with _unharmed_backup(site):
        site.follow(LAPTOP)
        kubernetes.type(*commands)
        wait_until(check_log)
        _expect_commits(site, TIMEOUT + backend, saved)
        kubernetes.type('podman rm --force neo', 'podman volume rm laptop-neo',
                        'podman network rm laptop', 'rm -r keys laptop.secret')
