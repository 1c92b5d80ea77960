"""Runs `neoctl init`, `deploy`, `restore`, `install` and `uninstall`."""
import json
import os
import shlex
import sys
from argparse import Namespace

from ..configuration.conf_syntax import UsageError
from ..platforms import IS_LINUX, NEEDS_LINUX
from ..procedures.call import Call
from .bundles.bundle import read_bundle
from .changes import changing_machine, os_error_text


def run(call: Call) -> None:
    options = call.options
    if options.command in ('install', 'uninstall') and not IS_LINUX:
        raise UsageError(NEEDS_LINUX % options.command)
    if options.command != 'init' and getattr(options, 'json', False):
        raise UsageError('%s has no JSON output: its exit status says whether it succeeded'
                         % options.command)
    if options.command != 'restore' and (options.file or options.address):
        print('neoctl: warning: -f and -a do not choose the cluster for %s, and are ignored'
              % options.command, file=sys.stderr)
    try:
        {'init': init, 'deploy': deploy, 'restore': restore, 'install': install,
         'uninstall': uninstall}[options.command](options)
    except KeyboardInterrupt as error:          # the guard has its own message
        raise KeyboardInterrupt(str(error) or 'interrupted: repeat the command to complete it')
    except OSError as error:
        raise UsageError(os_error_text(error))


def init(options: Namespace) -> None:
    try:
        from .bundles.init import run
        from .deploy import recovery
    except ImportError:
        raise UsageError('`neoctl init` needs cryptography 42 or later: run tools/install, or pip'
                         ' install cryptography')
    text = '\n'.join(recovery.run(options) if options.recover else run(options))
    print(json.dumps({'message': text}) if getattr(options, 'json', False) else text)


def deploy(options: Namespace) -> None:
    from .deploy.rollout import deploy
    deploy(options)


def restore(options: Namespace) -> None:
    from .deploy.restore import restore
    restore(options)


def install(options: Namespace) -> None:
    with changing_machine() as scratch:
        bundle = read_bundle(options.bundle)._replace(is_forced=options.old_copy)
        if bundle.host is None:
            if options.restart or _is_alone():
                raise UsageError('%s is for applications: install it with `neoctl install %s`,'
                                 ' without --restart' % (options.bundle,
                                                         shlex.quote(options.bundle)))
            from .install import application
            application.install(bundle, options, scratch)
            return
        if options.zope or options.user or options.python:
            raise UsageError('--zope, --user and --python are for application.tar, and %s is for'
                             ' the machine %s' % (options.bundle, bundle.host))
        from .install import machine
        mode = machine.Mode(options.restart or _is_alone(), options.restart,
                            timeout=options.timeout)
        machine.install(bundle, mode, options, scratch)


def uninstall(options: Namespace) -> None:
    from .install.uninstall import uninstall
    with changing_machine():
        uninstall(options)


def _is_alone() -> bool:
    """Return whether this is install.pyz, which brings no programs for the nodes."""
    return not os.path.exists(__file__)
