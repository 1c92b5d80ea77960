"""The command neoadmin."""
import logging
import random
import sys
from functools import partial
from importlib import resources
from socket import gethostname

from .. import admin
from ..admin import web
from ..admin.node import Admin
from ..cluster.addresses import readable
from ..runtime.http import Answer, Page
from . import alerting
from .checks import collide
from .daemon import run_daemon
from .options import ADMIN, UsageError


def check(options):
    if options.http is not None and collide(options.bind, options.http):
        raise UsageError('--http: %s is the address of --bind' % readable(options.http))
    alerting.check(options)


def make(options, address):
    node = Admin(random.Random(), options.cluster, options.masters, address, options.name,
                 options.backup_max_age or 0)
    node.has_page = options.http is not None
    return node


def names(options):
    """By which this machine may be asked: nobody else has made them up."""
    return {gethostname(), *[host for host, _ in (options.http, options.bind, *options.masters)]}


def listen(options, node, loop):
    """For browsers and monitoring; and tell people by itself."""
    alerting.begin(options, node, logging.getLogger().log)
    if options.http is not None:
        page = resources.files(admin).joinpath('page.html').read_text('utf-8')

        def answer(path, query):
            return Answer(*web.answer(node.latest, node.activity, page, path, query))
        host, port = loop.listen(*options.http, partial(Page, answer=answer, hosts=names(options)))
        node.log('status page on http://%s/', readable((host, port)))


def main(arguments=None):
    return run_daemon(ADMIN, 'Admin node of a NEO cluster: neoctl connects to it.', arguments,
                      check, make, listen)


if __name__ == '__main__':
    sys.exit(main())
