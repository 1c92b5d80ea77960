"""Run the commands of README and the manual on bare Debian machines. This needs root."""
import argparse
import json
import os
import sys
import time
import traceback
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from .lab import UNCOMMITTED, Lab, open_lab

# Each part is `module:function`, and gets a lab of its own.
PARTS = {
    'zeo': 'zeo:rehearse',
    'install': 'story:install',
    'machines': 'story:machines',
    'upgrade': 'upgrades:into_servers',
    'upgrade-one': 'upgrades:one_machine',
    'upgrade-daemons': 'upgrades:as_daemons',
    'upgrade-systemd': 'upgrade_systemd:rehearse',
    'restore': 'story:restore',
    'disaster': 'disaster:disaster',
    'lives': 'lives:rehearse',
    'mishaps': 'mishaps:mishaps',
    'guide': 'guide:rehearse',
    'short': 'story:short',
    'bare': 'bare:rehearse',
    'containers': 'containers:rehearse',
    'stack': 'stack.story:under_swarm',
    'stack-compose': 'stack.story:under_compose',
    'swarm': 'swarm.story:rehearse',
    'kubernetes': 'kubernetes.story:rehearse',
    'kubernetes-move': 'kubernetes.move.story:rehearse',
    'systemd': 'systemd:rehearse',
    'zeo-pip': 'zeo_pip:rehearse',
    'zeo-systemd': 'zeo_systemd:rehearse',
}
ALL = [part for part in PARTS if part != 'short']       # most other parts begin with it
LOGS = 'tail -n 25 /var/log/neo/*.log /var/log/supervisor/{zope,neo}*.log'


class Result(NamedTuple):
    commit: str
    seconds: float
    error: Exception | None
    substitutions: list[str]
    blocks: list[tuple[str, str, int]]      # of the manual, that the part has run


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


def run(named: list[str], commit: str, hold: bool, resume: Path | None) -> int:
    passed = {}
    if resume and resume.exists():
        passed = {part: Result(*saved) for part, saved in json.loads(resume.read_text()).items()}
    results = {}
    for part in named or ALL:
        with open_lab(commit) as lab:
            manual = lab.manual
            if part in passed and passed[part].commit == lab.commit:
                results[part] = passed[part]
            else:
                print('==== %s' % part, flush=True)
                began = time.monotonic()
                error = rehearse(part, lab, hold)
                results[part] = Result(lab.commit, time.monotonic() - began, error,
                                       list(lab.substitutions), list(manual.used))
            manual.used = {tuple(block) for result in results.values() for block in result.blocks}
            forgotten = manual.unused('install', before='Network')      # the part on bundles
        if resume and not results[part].error:
            passed[part] = results[part]
            unfinished = resume.with_suffix('.new')
            unfinished.write_text(json.dumps(passed))
            unfinished.replace(resume)
    report(results)
    if any(result.error for result in results.values()):
        return 1
    if forgotten and not named:
        print('no part runs these sections of docs/install.md: ' + ', '.join(forgotten))
        return 1
    return 0


def report(results: dict[str, Result]) -> None:
    substitutions = [line for result in results.values() for line in result.substitutions]
    print('==== substitutions', *dict.fromkeys(substitutions), '==== results', sep='\n')
    for part, result in results.items():
        print('%-15s %s in %d s' % (part, 'FAILED' if result.error else 'passed', result.seconds))
        if result.error:
            print(*str(result.error).splitlines()[-5:], sep='\n')


def main() -> int:
    parser = argparse.ArgumentParser(prog='tools/rehearsal', description=__doc__)
    parser.add_argument('parts', nargs='*', metavar='PART', help=', '.join(PARTS))
    parser.add_argument('--commit', default='HEAD',
                        help='what the machines get: HEAD, another commit, or ' + UNCOMMITTED)
    parser.add_argument('--hold', action='store_true', help='keep the machines after a failure')
    parser.add_argument('--resume', type=Path, metavar='FILE',
                        help='record the parts that pass, and skip them for the same commit')
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error('there is no part %s: choose from %s' % (min(unknown), ', '.join(PARTS)))
    if os.geteuid():
        parser.error('namespaces and debootstrap need root')
    return run(options.parts, options.commit, options.hold, options.resume)
