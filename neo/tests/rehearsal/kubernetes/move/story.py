"""The part's steps, in their order. NEO_REHEARSAL_STEPS chooses among those after the move."""
import os
import re
from collections.abc import Callable
from functools import partial

import yaml

from ... import terminal
from ...cache import Failure
from ...lab import Lab, wait_until
from ...mishaps import expect
from ...stack import investigations
from ...traffic import Traffic
from ..cluster import open_kubernetes
from ..site import Site
from . import postgresql
from .release import IMAGE, MOVE, PAGE, PORT, TAG, Release

SECTION, PREPARE, CONSOLE = 'Move a Plone site in', 'Prepare Plone', "Open Zope's console"
REMOVE, RETURN = 'Remove the old database', 'Return to RelStorage'
COMPLETE = 'has all'
EMPTY = 'the application cannot start, because the cluster is empty'
HOOK_FAILED = 'post-upgrade hooks failed'


class Story:

    def __init__(self, site: Site, release: Release, traffic: Traffic) -> None:
        self.site = site
        self.release = release
        self.traffic = traffic
        self.kubernetes = site.kubernetes
        self.manual = site.lab.manual

    def merge_values(self, heading: str) -> None:
        for key, values in yaml.safe_load(self.manual.listing(PAGE, heading, 'yaml')).items():
            self.release.values.setdefault(key, {}).update(values)

    def move(self) -> None:
        release = self.release
        release.values = yaml.safe_load(
            self.kubernetes.run(self.manual.quoted(PAGE, SECTION, 'helm get values')))
        self.site.lab.follow(self.kubernetes.workstation, PAGE, PREPARE,
                             replace={'=IMAGE': '=%s:%s' % (IMAGE, TAG)})
        self.merge_values(PREPARE)
        with self.traffic.read_only():
            release.deploy()
            self._switch_too_early()
            expect(COMPLETE in self.site.follow(MOVE, 1), 'the copy is not complete')
            release.set_variable('USE_NEO', 'on')
            release.deploy()
        self.kubernetes.get(postgresql.CLUSTER)     # it stays until its owner removes it

    def _switch_too_early(self) -> None:
        """A backend or a job that started on the empty cluster would begin another site."""
        self.release.set_variable('USE_NEO', 'on')
        try:
            self.release.deploy(timeout='30s')
        except Failure as failure:
            expect(HOOK_FAILED in str(failure), str(failure))
        else:
            raise Failure('the upgrade has succeeded on an empty cluster')
        for component in 'backend', 'admin':
            wait_until(partial(
                self.kubernetes.run, "kubectl logs --tail 50 --ignore-errors --selector"
                " app.kubernetes.io/component=%s | grep '%s'" % (component, EMPTY)), 600)
        self.release.set_variable('USE_NEO', 'off')
        self.release.deploy()

    def recover_a_folder(self) -> None:
        """The site shows the folder again only if the console has written to its database."""
        request = self.traffic.ledger.request
        investigations.add_folder(self.traffic)
        self.traffic.call(lambda: request('DELETE', '/news', {}))
        search, = self.manual.block(investigations.PAGE, investigations.WHO)
        search = re.sub(r'docker exec (-it )?NEO', 'kubectl exec neo-0 --', search)
        log = self.kubernetes.type(search.replace('2026-12-30', '2020-01-01'))
        script = self.manual.listing(investigations.PAGE, investigations.RECOVER, 'python')
        script = script.replace(investigations.EXAMPLE_TID,
                                investigations.find_deletion(self.manual, log))
        console, = self.manual.block(PAGE, CONSOLE)
        shown = terminal.at_python_prompt(self.site.lab, self.kubernetes.workstation, console,
                                          script + 'exit()\n')
        expect('Traceback' not in shown, 'the console shows an error')
        investigations.expect_folder(self.traffic)
        self.traffic.call(lambda: request('DELETE', '/news', {}))

    def remove_postgresql(self) -> None:
        self.merge_values(REMOVE)
        self.release.deploy()
        self.kubernetes.run('kubectl wait --for delete --timeout 5m pod/%s-1' % postgresql.NAME)

    def go_back(self) -> None:
        release = self.release
        if 'postgresql' in release.values:
            del release.values['postgresql']
            del release.values['storage']
            release.operator.serve_next_cluster()
        release.variables.append(yaml.safe_load(self.manual.quoted(PAGE, RETURN, '{name:')))
        with self.traffic.read_only():
            release.deploy()
            self.site.follow(RETURN)
            expect(COMPLETE in self.site.follow(RETURN, 1), 'the export is not complete')
            release.set_variable('USE_NEO', 'off')
            release.set_variable('RELSTORAGE_READ_ONLY', 'off')
            del release.values['pack']
            release.deploy()
        # From now on, only PostgreSQL can have answered.
        release.variables.clear()
        release.deploy()
        self.site.follow('Uninstall')


STEPS: dict[str, Callable[[Story], None]] = {
    'move': Story.move,
    'console': Story.recover_a_folder,
    'remove': Story.remove_postgresql,
    'console-later': Story.recover_a_folder,       # the chart now names a ZEO server
    'return': Story.go_back,
}


def rehearse(lab: Lab) -> None:
    chosen = set(os.environ.get('NEO_REHEARSAL_STEPS', ' '.join(STEPS)).split())
    expect(chosen <= STEPS.keys(), 'the steps of this part are ' + ', '.join(STEPS))
    lab.substitute('during a move, visitors ask for no new edit, and for no new image scale')
    with open_kubernetes(lab, node_count=1) as kubernetes:
        release = Release(kubernetes)
        release.install()
        site = Site(kubernetes)
        with Traffic(lab, 'node1', PORT) as traffic:
            site.install()
            story = Story(site, release, traffic)
            for name, step in STEPS.items():
                if name in chosen | {'move'}:
                    lab.say('---- ' + name)
                    step(story)
                    traffic.verify()
                    if name != 'return':
                        site.expect_ok()
