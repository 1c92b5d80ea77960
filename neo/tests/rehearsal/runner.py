"""Run the commands of README and the manual on bare Debian machines. This needs root."""
import argparse
import os
import sys
import time
import traceback
from importlib import import_module

from .lab import UNCOMMITTED, Lab, open_lab

# Each part is `module:function`, and gets a lab of its own.
PARTS = {
    'install': 'story:install',
    'machines': 'story:machines',
    'upgrade': 'story:upgrade',
    'sites': 'story:sites',
    'restore': 'story:restore',
    'disaster': 'disaster:disaster',
    'mishaps': 'mishaps:mishaps',
    'growth': 'mishaps:growth',
    'short': 'story:short',
    'bare': 'bare:rehearse',
    'bare-short': 'bare:short',
    'containers': 'containers:rehearse',
    'containers-short': 'containers:short',
    'pods': 'pods:rehearse',
    'systemd': 'systemd:rehearse',
}
ALL = [part for part in PARTS if not part.endswith('short')]     # these repeat other parts
LOGS = 'tail -n 25 /var/log/neo/*.log /var/log/supervisor/{zope,neobackup}*.log'


def rehearse(part: str, lab: Lab, hold: bool) -> Exception | None:
    """Run a part, and return its error if it fails."""
    module, function = PARTS[part].split(':')
    try:
        getattr(import_module('.' + module, __package__), function)(lab)
        return None
    except Exception as error:
        running = [machine for machine in lab.machines.values() if machine.pid]
        for machine in running:
            print('---- logs of %s\n%s' % (machine.name, machine.attempt(LOGS)[1]))
        traceback.print_exc(file=sys.stdout)
        if hold:
            for machine in running:
                print('%s: nsenter --all --target %d' % (machine.name, machine.pid))
            print('Press Enter to remove the machines', flush=True)
            sys.stdin.readline()
        return error


def main() -> int:
    parser = argparse.ArgumentParser(prog='tools/rehearsal', description=__doc__)
    parser.add_argument('parts', nargs='*', metavar='PART', help=', '.join(PARTS))
    parser.add_argument('--commit', default='HEAD',
                        help='what the machines get: HEAD, another commit, or ' + UNCOMMITTED)
    parser.add_argument('--hold', action='store_true', help='keep the machines after a failure')
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error('there is no part %s: choose from %s' % (min(unknown), ', '.join(PARTS)))
    if os.geteuid():
        parser.error('namespaces and debootstrap need root')
    results, substitutions = [], []
    used: set[tuple[str, str, int]] = set()
    for part in options.parts or ALL:
        print('==== %s' % part, flush=True)
        began = time.monotonic()
        with open_lab(options.commit) as lab:
            error = rehearse(part, lab, options.hold)
            lab.manual.used = used = used | lab.manual.used
            forgotten = lab.manual.unused('install', before='Network')   # the part on bundles
        results.append((part, error, time.monotonic() - began))
        substitutions += lab.substitutions
    print('==== substitutions', *dict.fromkeys(substitutions), '==== results', sep='\n')
    for part, error, seconds in results:
        print('%-10s %s in %d s' % (part, 'FAILED' if error else 'passed', seconds))
        if error:
            print(*str(error).splitlines()[-5:], sep='\n')
    if any(error for _, error, _ in results):
        return 1
    if forgotten and not options.parts:
        print('no part runs these sections of docs/install.md: ' + ', '.join(forgotten))
        return 1
    return 0
