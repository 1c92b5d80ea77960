"""The release gets another name: first alone, and then with its pods and claims."""
import re

from ..lab import wait_until
from ..mishaps import expect
from .site import PAGE, PODS, Site
from .upkeep import CERTIFICATES

RENAME = 'Rename the release'
OLD, NEW = 'neo', 'site-neo'            # the names of the objects
TIMEOUT = 900.0                         # seconds, for a block


def _volumes(site: Site, name: str) -> list[str]:
    """Return those of the pods with this name, in their order."""
    claims = [site.kubernetes.get('pvc/data-%s-%d' % (name, number))
              for number in range(len(PODS))]
    return [claim['spec']['volumeName'] for claim in claims]


def _paste(site: Site, script: str) -> None:
    site.lab.say(script)
    print(site.kubernetes.workstation.run(script, TIMEOUT))


def _certify_both_names(site: Site) -> None:
    podman = site.command(CERTIFICATES, 'podman').partition(' sh -c ')[0]
    hosts = ['--host %s-%d.%s' % (name, number, name)
             for name in (OLD, NEW) for number in range(len(PODS))]
    site.kubernetes.type('%s neoctl cert node neo --renew %s' % (podman, ' '.join(hosts)))
    site.follow(CERTIFICATES, 1)


def _backwards(script: str) -> str:
    """Return the block that gives the release `site` its former names again."""
    swapped = {'uninstall neo': 'uninstall site', 'install site': 'install neo',
               'data-neo-': 'data-site-neo-', 'data-site-neo-': 'data-neo-',
               'app=neo': 'app=site-neo', 'statefulset/site-neo': 'statefulset/neo'}
    return re.sub('|'.join(swapped), lambda found: swapped[found[0]], script)


def _use_renamed_site(site: Site) -> None:
    site.lab.substitute("the application gets a copy of the new ConfigMap, under the old name")
    variables = site.kubernetes.get('configmap/' + NEW)['data']
    site.kubernetes.create({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': OLD},
                            'data': variables})
    site.application.start()
    pod = NEW + '-0'
    site.wait_for_backup(pod)
    wait_until(lambda: site.neoctl('print summary --check', pod), 400)
    site.application.stop()
    site.kubernetes.run('kubectl delete configmap ' + OLD)


def rename(site: Site) -> None:
    """It ends with the former names, which the checks after each step expect."""
    generations = site.generations()
    volumes = _volumes(site, OLD)
    if site.values.get('certificates'):
        _certify_both_names(site)

    site.application.stop()
    site.save(fullnameOverride=site.lab.manual.quoted(PAGE, RENAME, 'fullnameOverride:').split()[1])
    site.follow(RENAME)
    site.application.start()

    site.application.stop()
    site.save(fullnameOverride='')
    script = ''.join(site.lab.manual.script(PAGE, RENAME, number) for number in (1, 2))
    # The first block has renamed the release already.
    _paste(site, script.replace('uninstall neo', 'uninstall site'))
    expect(_volumes(site, NEW) == volumes, 'the new pods have other volumes')
    _use_renamed_site(site)

    _paste(site, _backwards(script))
    expect(_volumes(site, OLD) == volumes, 'the pods have other volumes than before')
    site.application.start()
    site.wait_for_backup()
    expect(site.generations() == generations, 'the backup has begun a new generation')
