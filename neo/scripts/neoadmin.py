"""The command neoadmin."""
import logging
import random
import sys
from importlib import resources
from pathlib import Path

from .. import admin
from ..admin import web
from ..admin.node import Admin
from ..admin.own_server import why_not_up_to_date
from ..configuration.options import ADMIN
from ..runtime.network.http import Answer
from ..runtime.system.output import program
from .daemon import alert_channels, metrics, standby
from .daemon.lifecycle import run_daemon
from .daemon.old_database_watch import OldDatabaseWatch
from .daemon.workers import enable_workers


def check(options):
    standby.check(options)
    return alert_channels.check(options)


def make(options, address):
    node = Admin(random.Random(), options.cluster, options.masters, address, options.name,
                 options.backup_max_age or 0)
    node.topology = options.topology or ''
    node.has_page = options.http is not None
    return node


def status_page():
    files = resources.files(admin) / 'page'
    return web.assemble(lambda name: (files / name).read_text('utf-8'))


def listen(options, node, loop):
    """For browsers and monitoring; and tell people by itself."""
    alert_channels.begin(options, node, logging.getLogger().log)
    standby.begin(options, logging.getLogger().log)
    enable_workers(options, node, loop, logging.getLogger().log)
    if file := options.arguments.file:
        OldDatabaseWatch(node, Path(file).absolute().parent, logging.getLogger().log)
    if options.http is not None:
        page = status_page()

        def answer(path, query):
            if path == '/up-to-date' and node.server:
                why = why_not_up_to_date(node.latest(), node.address[0])
                return Answer(*web.plain(why or node.server.why_not_ready or None))
            text, kind, status = web.answer(node.latest, node.activity, page, path, query)
            return Answer(text + metrics.metrics(node) if kind == web.METRICS else text, kind,
                          status)
        node.log('status page on http://%s/', metrics.serve(options, loop, answer))


@program('neoadmin')
def main(arguments=None):
    return run_daemon(ADMIN, 'Run a NEO admin node, which serves neoctl and the status page.',
                      arguments, check, make, listen)


if __name__ == '__main__':
    sys.exit(main())
