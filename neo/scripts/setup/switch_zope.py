"""Switches a zope.conf to the cluster, unless it is switched already.

cookiecutter-zope-instance overwrites that file, and has no setting for another storage.  So Zope's
service runs this before each start.  Unlike `neoctl install --zope`, it needs neither root nor a
running cluster, and does not wait for the previous database.

With --environment, it is a step of a Dockerfile: the containers name the cluster in variables.
In Plone's image, it then also makes the entry script obey USE_NEO.
"""
import sys
from argparse import ArgumentParser

from ...configuration.conf_syntax import UsageError
from ...runtime.system.output import program
from ...setup.install.plone_entrypoint import add_switch, entrypoint_of
from ...setup.install.zope import ZopeConf
from ...setup.paths import CLUSTER, STORAGE_CONF


def switch(path: str, cluster: str) -> None:
    conf = ZopeConf(path, STORAGE_CONF % cluster)
    if not conf.is_switched:
        previous = conf.previous()
        conf.switch()
        print('switched %s to the cluster %s, and kept it as %s' % (path, cluster, previous))


def switch_to_environment(path: str) -> None:
    conf = ZopeConf(path, None)
    if not conf.is_switched:
        conf.switch()
        print('switched %s to the cluster that NEO_MASTERS names' % path)
        for note in conf.notes():
            print('note: ' + note)


def switch_entrypoint(zope_conf: str) -> None:
    script = entrypoint_of(zope_conf)
    try:
        if add_switch(script):
            print('%s now obeys USE_NEO' % script)
    except (UsageError, OSError) as error:
        # Only Plone's chart needs that variable, so the image is still of use.
        print('note: %s ignores USE_NEO: %s. Run this step as root' % (script, error))


@program('switch_zope')
def main(arguments: list[str] | None = None) -> int:
    parser = ArgumentParser('switch_zope', description='Switch a zope.conf to the cluster.')
    parser.add_argument('path', metavar='ZOPE_CONF')
    which = parser.add_mutually_exclusive_group()
    which.add_argument('cluster', metavar='CLUSTER', nargs='?', default=CLUSTER)
    which.add_argument('--environment', action='store_true',
                       help='take the cluster from NEO_MASTERS and other variables at each start')
    options = parser.parse_args(arguments)
    try:
        if options.environment:
            switch_to_environment(options.path)
            switch_entrypoint(options.path)
        else:
            switch(options.path, options.cluster)
    except (UsageError, OSError) as error:
        print('switch_zope: %s' % error, file=sys.stderr)
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
