"""Switches a zope.conf to the cluster, unless it is switched already.

cookiecutter-zope-instance overwrites that file, and has no setting for another storage.  So Zope's
service runs this before each start.  Unlike `neoctl install --zope`, it needs neither root nor a
running cluster, and does not wait for the previous database.
"""
import sys
from argparse import ArgumentParser

from ...configuration.conf_syntax import UsageError
from ...runtime.system.output import program
from ...setup.grammar import CLUSTER
from ...setup.install.zope import STORAGE_CONF, ZopeConf


def switch(path: str, cluster: str) -> None:
    conf = ZopeConf(path, STORAGE_CONF % cluster)
    if not conf.is_switched:
        previous = conf.previous()
        conf.switch()
        print('switched %s to the cluster %s, and kept it as %s' % (path, cluster, previous))


@program('switch_zope')
def main(arguments: list[str] | None = None) -> int:
    parser = ArgumentParser('switch_zope', description='Switch a zope.conf to the cluster.')
    parser.add_argument('path', metavar='ZOPE_CONF')
    parser.add_argument('cluster', metavar='CLUSTER', nargs='?', default=CLUSTER)
    options = parser.parse_args(arguments)
    try:
        switch(options.path, options.cluster)
    except (UsageError, OSError) as error:
        print('switch_zope: %s' % error, file=sys.stderr)
        return 1
    return 0


if __name__ == '__main__':
    sys.exit(main())
