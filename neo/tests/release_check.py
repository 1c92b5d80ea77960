"""Run everything that a release must pass.  This takes hours, and needs root and micromamba.

A part that has passed for the current commit is not run again, unless it is named.  The rehearsal
always skips those of its own parts that have passed.
"""
import argparse
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
# Unless the gate has passed for this commit, these parts include its tests.
AFTER_GATE = '$(test -e $RESULTS/gate && echo --after-gate)'
ALL_CASES = 'NEO_TEST_CASES=all make test-all ARGS="' + AFTER_GATE + ' %s"'
OTHER_PYTHON = ('export EXTRA=suites; tools/test-python {0} --quick &&'
                ' tools/test-python {0} --after-quick'
                ' -k "not (MariaDB or MinIO or Garage or gevent)"'
                ' neo/tests/{{protocol,cluster,client,storage,ctl,runtime}}'
                ' neo/tests/scripts/test_options.py neo/tests/zodb/test_suites.py')
# Shell commands, the short ones first, and the gate before the tests.
# $RESULTS is a directory that belongs to the commit.
PARTS = {
    'workflows': 'make check-workflows',
    'conda': 'tools/test-conda',
    'oldest-zodb': 'LOWEST=yes tools/test-python 3.13 -k "not MariaDB"'
                   ' neo/tests/zodb/test_{suites,nested,retries,long_jobs,btree_merges}.py'
                   ' neo/tests/client/test_btree_conflicts.py',
    'oldest-python': OTHER_PYTHON.format('3.13'),
    'newest-python': OTHER_PYTHON.format('3.15'),
    'sources': 'tools/test-oldest-sources',
    'mariadb-11.8': 'make test-all ARGS=neo/tests/engine/test_mysql_costs.py &&'
                    ' tools/mariadb-11.8 .venv/bin/python -m pytest -q'
                    ' neo/tests/engine/test_{mysql_costs,mysql_releases,snapshot_reads,packs}.py'
                    ' neo/tests/engine/test_{mysql,conformance,conformance_reads}.py'
                    # These two need plugins, which are built for the system's server.
                    ' -k "mysql and not (keep_their_engine or remote_server)"',
    'posix': 'make test-posix',
    'plone-downloads': 'tools/test-plone-downloads',
    'applications': 'make bench-applications ARGS=--peers',
    'speed': 'make bench-release',
    'gate': '.ci/run',
    'simulation': ALL_CASES % 'neo/tests/simulation',
    'processes': ALL_CASES % 'neo/tests/process',
    'other-tests': ALL_CASES % '--ignore=neo/tests/simulation --ignore=neo/tests/process',
    'rehearsal': 'make rehearsal PARTS="--resume $RESULTS/rehearsal.json"',
}
# Each of these could make a part check less.
SELECTING = 'MAKEFLAGS', 'PYTEST_ADDOPTS', 'LOWEST', 'NEO_TEST_DATABASE', 'NEO_REHEARSAL_STEPS'


def current_commit(checkout: Path) -> str:
    """Exit if the files differ from the commit: no result would hold for it."""
    def git(*arguments: str) -> str:
        done = subprocess.run(['git', *arguments], cwd=checkout, stdout=subprocess.PIPE, text=True)
        if done.returncode:
            sys.exit('The release check needs a git clone.')
        return done.stdout.rstrip()
    if changes := git('status', '--porcelain', '--untracked-files=normal'):
        sys.exit('The release check tests a commit. Commit or remove these changes:\n' + changes)
    return git('rev-parse', 'HEAD')


def check(checkout: Path, parts: dict[str, str], named: list[str]) -> int:
    """Run the `named` parts, or else all that have not passed yet.  Return the exit status."""
    commit = current_commit(checkout)
    results = checkout / '.release-check' / commit
    results.mkdir(parents=True, exist_ok=True)
    environment = {key: value for key, value in os.environ.items()
                   if key not in SELECTING and not key.endswith('_SEEDS')}
    environment['CI'] = 'true'          # a skipped test is a failure
    environment['RESULTS'] = str(results.relative_to(checkout))
    failed = []
    for part in named or parts:
        if not named and (results / part).exists():
            print('==== %s has already passed' % part, flush=True)
            continue
        print('==== %s: %s' % (part, parts[part]), flush=True)
        (results / part).unlink(missing_ok=True)
        began = time.monotonic()
        status = subprocess.call(['bash', '-c', parts[part]], cwd=checkout, env=environment)
        if current_commit(checkout) != commit:
            sys.exit('The commit has changed during the part %s. Run the check again.' % part)
        if status:
            failed.append(part)
        else:
            (results / part).write_text('passed in %d s' % (time.monotonic() - began))

    print('==== results for commit ' + commit)
    for part in parts:
        if part in failed:
            outcome = 'FAILED'
        elif (results / part).exists():
            outcome = (results / part).read_text()
        else:
            outcome = 'has not passed yet'
        print('%-14s %s' % (part, outcome))
    return int(bool(failed))


def main() -> int:
    parser = argparse.ArgumentParser(prog='tools/release-check', description=__doc__)
    parser.add_argument('parts', nargs='*', metavar='PART', help=', '.join(PARTS))
    named = parser.parse_args().parts
    if unknown := set(named) - set(PARTS):
        parser.error('there is no part %s: choose from %s' % (min(unknown), ', '.join(PARTS)))
    if os.geteuid():
        parser.error('the tests of disks and networks need root')
    if not shutil.which('micromamba'):
        parser.error('install micromamba: it provides the S3 servers, actionlint and a Python')
    try:
        return check(ROOT, PARTS, named)
    except KeyboardInterrupt:
        print('\nInterrupted. `make release-check` resumes with the parts that have not passed.')
        return 130
