"""The release of Plone's chart, and its image.

Plone's own files are used if these variables name them, and substitutes otherwise.
"""
import os
import shutil
from pathlib import Path
from typing import Any

import yaml

from ... import cache, plone
from ...podman import base_system
from ...stack import plone_images
from ..cluster import Kubernetes
from ..control_plane import REGISTRY
from .postgresql import Operator

CHART_VARIABLE = 'NEO_REHEARSAL_PLONE_CHART'            # with its dependencies in charts/
SKELETON_VARIABLE = 'NEO_REHEARSAL_PLONE_SKELETON'      # that directory of the image's repository
PAGE, MOVE = 'kubernetes', 'Move the site'
CHART = '/srv/plone-chart'
IMAGE, TAG = REGISTRY + '/plone-backend', '6.2'
IMAGE_SETTINGS = """--change 'ENTRYPOINT ["/app/docker-entrypoint.sh"]' --change 'CMD ["start"]' \
    --change WORKDIR=/app --change ENV=DEBUG_MODE=off"""
LAYOUT = '''
cp -r /app_skeleton/* /app/
ln -s /data /app/var
chown -R plone: /app/etc /app/scripts /app/docker-entrypoint.sh
'''
VALUES = {
    'routing': {'type': 'none'},
    'frontend': {'enabled': False},
    'site': {'profiles': 'plone.restapi:default', 'admin': {'existingSecret': 'admin'}},
    'backend': {
        'image': {'repository': IMAGE, 'tag': TAG},
        'env': [{'name': 'SETUP_CONTENT', 'value': 'false'}],       # no folder `news`
        # On a busy computer, a backend's first pages take longer than the defaults allow.
        'readinessProbe': {'timeoutSeconds': 120},
        'preStopSleepSeconds': 20,
        'terminationGracePeriodSeconds': 40}}
PORT = 30080
SERVICE = {
    'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'visitors'},
    'spec': {'type': 'NodePort', 'selector': {'app.kubernetes.io/component': 'backend'},
             'ports': [{'port': plone.PORT, 'nodePort': PORT}]}}
PUBLISH_PAGES = '''
kubectl exec -i deployment/plone-backend -- tee /tmp/publish.py <<END
import transaction
app.Plone.portal_workflow.setChainForPortalTypes(['Document'], (), verify=False)
transaction.commit()
END
kubectl exec deployment/plone-backend -- /app/docker-entrypoint.sh run /tmp/publish.py
'''


class Release:
    """Change `values`, which is the content of plone.yaml, and call `deploy`."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self.kubernetes = kubernetes
        self.lab = kubernetes.lab
        self.values: Any = {}
        self.operator = Operator(kubernetes)
        self._push_image()
        chart = os.environ.get(CHART_VARIABLE)
        if not chart:
            self.lab.substitute("a small chart of our own stands for Plone's")
        shutil.copytree(chart or Path(__file__).with_name('chart'),
                        kubernetes.workstation.path(CHART))

    def _push_image(self) -> None:
        self.lab.substitute("Plone's image is a debootstrap tree with Plone from PyPI")
        system = base_system()
        layers = [plone_images.installed(self.lab, system),
                  self.lab.with_packages(plone_images.PACKAGES, system)]
        source = self.lab.machine('image', layers, online=True, system=system)
        if skeleton := os.environ.get(SKELETON_VARIABLE):
            shutil.copytree(skeleton, source.path('/app_skeleton'), dirs_exist_ok=True)
        else:
            self.lab.substitute("Plone's image has an entry script of our own")
        source.run(LAYOUT)
        name = '%s:%s' % (IMAGE, TAG)
        self.kubernetes.podman.import_image(name, source.path('/'), IMAGE_SETTINGS,
                                            wheels=cache.wheels())
        self.lab.machines.pop('image').destroy()
        self.kubernetes.run('podman push ' + name)

    def install(self) -> None:
        """Create the site on RelStorage."""
        self.lab.substitute('the site has no frontend, and a node port stands for its gateway')
        self.kubernetes.create(SERVICE)
        self.kubernetes.workstation.write('/run/values.yaml', yaml.safe_dump(VALUES))
        self.operator.serve_next_cluster()
        self.kubernetes.type(
            'kubectl create secret generic admin --from-literal password=' + plone.PASSWORD,
            'helm install plone %s -f /run/values.yaml --timeout 14m' % CHART,
            'kubectl rollout status deployment/plone-backend')
        self.kubernetes.run(PUBLISH_PAGES)

    @property
    def variables(self) -> list[Any]:
        variables: list[Any] = self.values['backend']['env']
        return variables

    def set_variable(self, name: str, value: str) -> None:
        variable, = [variable for variable in self.variables if variable['name'] == name]
        variable['value'] = value

    def deploy(self, timeout: str = '14m') -> None:
        """Type the page's block. Helm's hooks get that much time."""
        self.kubernetes.workstation.write('plone.yaml', yaml.safe_dump(self.values))
        self.lab.substitute("Helm waits longer than usual for the hooks of Plone's chart")
        self.kubernetes.type(*[command.replace('CHART', '%s --timeout %s' % (CHART, timeout))
                               for command in self.lab.manual.block(PAGE, MOVE)])
