"""The house of docs/architecture.md: imports point down only, and modules are where pages say."""
import ast
import re
import sys
import tokenize
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from random import Random

import pytest

from neo.cluster.nodes.node import Node
from neo.protocol.limits import AMOUNTS
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.base import StorageBase

ROOT = Path(__file__).parents[1]                    # of the package

# Each floor may import itself and what is listed.  The longest matching name decides.
BASE = {'neo.protocol', 'neo.cluster'}
FILES = {'neo.disk', 'neo.saved_files', 'neo.platforms', 'neo.variables'}
ENGINE_BASE = BASE | FILES | {'neo.storage.engine', 'neo.formats'}
ROLES = {'neo.master', 'neo.storage', 'neo.client', 'neo.admin', 'neo.ctl'}
ALL = BASE | ROLES | {'neo', 'neo.runtime', 'neo.simulation', 'neo.scripts', 'neo.tests',
                      'neo.backup', 'neo.standby', 'neo.local', 'neo.formats', *FILES,
                      'neo.configuration', 'neo.commands', 'neo.setup', 'neo.jobs', 'neo.copying',
                      'neo.inspection', 'neo.cli', 'neo.history', 'neo.restoring', 'neo.server',
                      'neo.bucket'}
LIBRARY = ALL - {'neo.scripts', 'neo.simulation', 'neo.tests', 'neo.server'}
BACKUP = BASE | {'neo.client', 'neo.jobs', 'neo.cli', 'neo.history', 'neo.backup', 'neo.bucket',
                 *FILES}
COPYING = BASE | {'neo.client', 'neo.jobs', 'neo.cli', 'neo.history', 'neo.backup', 'neo.copying',
                  'neo.bucket', 'neo.disk', 'neo.inspection', 'neo.saved_files'}
MAY_IMPORT = {
    'neo.own_version': set(),
    'neo.platforms': set(),
    'neo.disk': {'neo.platforms'},
    'neo.saved_files': set(),
    'neo.variables': set(),
    'neo.errors': set(),
    'neo.protocol': {'neo.protocol'},
    'neo.cluster': BASE,
    'neo.formats': BASE | FILES | {'neo.formats'},
    'neo.formats.half_loaded': ENGINE_BASE,     # it rebuilds a table on a MariaDB server
    'neo.master': BASE | {'neo.master'},
    'neo.master.leading.state': BASE | {'neo.formats'},
    'neo.master.serving.history.registry': BASE | {'neo.master', 'neo.formats'},
    'neo.storage': BASE | {'neo.storage'},
    'neo.storage.state': BASE | {'neo.storage', 'neo.formats'},
    'neo.storage.engine': ENGINE_BASE,
    'neo.bucket': BASE | {'neo.bucket', 'neo.errors', 'neo.runtime', 'neo.variables'},
    'neo.client': BASE | {'neo.client', 'neo.bucket', 'neo.runtime', 'neo.disk', 'neo.platforms',
                          'neo.variables', 'neo.errors'},
    'neo.client.blobs.directory': BASE | {'neo.client', 'neo.runtime', 'neo.disk', 'neo.formats'},
    'neo.admin': BASE | {'neo.admin'},
    'neo.ctl': BASE | {'neo.ctl'},
    'neo.runtime': BASE | ROLES | {'neo.runtime', *FILES},
    'neo.simulation': BASE | ROLES | {'neo.simulation', 'neo.standby', 'neo.jobs', 'neo.history',
                                      'neo.bucket'},
    'neo.cli': BASE | {'neo.cli', 'neo.runtime'},
    'neo.jobs': BASE | {'neo.client', 'neo.bucket', 'neo.jobs', 'neo.runtime'},
    'neo.history': BASE | {'neo.client', 'neo.history', 'neo.disk'},
    'neo.inspection': BASE | {'neo.client', 'neo.jobs', 'neo.inspection'},
    'neo.backup': BACKUP,
    'neo.backup.store': BACKUP | {'neo.formats'},
    'neo.copying': COPYING,
    'neo.copying.backup.facts': COPYING | {'neo.formats'},
    'neo.standby': BASE | {'neo.client', 'neo.history', 'neo.runtime', 'neo.standby', 'neo.disk'},
    'neo.local': BASE | {'neo.runtime', 'neo.local', 'neo.disk', 'neo.variables'},
    'neo.configuration': LIBRARY - {'neo.setup', 'neo.commands', 'neo.copying', 'neo.restoring'},
    'neo.commands': LIBRARY - {'neo.setup', 'neo.copying', 'neo.restoring'},
    'neo.restoring': LIBRARY - {'neo.setup', 'neo.local'},
    'neo.setup': LIBRARY,
    'neo.server': LIBRARY - {'neo.setup'} | {'neo.server'},
    'neo.scripts': ALL - {'neo.simulation', 'neo.tests'},
    'neo.tests': ALL,
    'neo': set(),
}
# Nothing below the line of runtime and simulation does I/O, or knows time or chance.
PURE = ['neo.protocol', 'neo.cluster', 'neo.master', 'neo.storage', 'neo.client.core', 'neo.admin',
        'neo.ctl']
FORBIDDEN = {'time', 'random', 'socket', 'select', 'selectors', 'threading', 'os', 'subprocess',
             'signal', 'asyncio', 'multiprocessing', 'queue', 'secrets', 'uuid', 'tempfile',
             'sqlite3', 'pathlib', 'shutil', 'logging.handlers', 'concurrent',
             # No server loads what applications have stored.
             'pickle', 'ZODB', 'persistent'}
PROCEDURES = ['neo.client.commit.procedure', 'neo.client.commit.undo',
              'neo.client.importing.imports', 'neo.client.load.loader']
ENGINES = 'neo.storage.engine'
# Where the parts of the master meet: it makes them there, or decides who is let in, and goes on
# without whom.
KNOW_ALL_PARTS = {'neo.master.node', 'neo.master.serving.parts', 'neo.master.admission',
                  'neo.master.disconnections'}
# The same for the storage: its node, and the modules of handlers and their helpers.
STORAGE_HANDLERS = {'neo.storage.' + name for name in (
    'node', 'serve_master', 'serve_clients', 'reads', 'undo', 'shrinking', 'restores', 'usage',
    'reference_index', 'serve_pruning',
    'commit.validation', 'replication.digests')}


@cache
def modules():
    found = []
    for path in sorted(ROOT.rglob('*.py')):
        parts = ('neo', *path.relative_to(ROOT).with_suffix('').parts)
        found.append((path, '.'.join(parts[:-1] if parts[-1] == '__init__' else parts)))
    return found


def statements(node):
    """Yield the statements of a tree, without visiting its expressions."""
    for field in 'body', 'handlers', 'orelse', 'finalbody', 'cases':
        for child in getattr(node, field, ()):
            yield child
            yield from statements(child)


def imports(path, module):
    """Names of modules imported anywhere in a file, functions included, as `a.b` or `a.b.name`."""
    package = module if path.name == '__init__.py' else module.rpartition('.')[0]
    for node in statements(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = node.module or ''
            if node.level:
                above = package.split('.')[:len(package.split('.')) - node.level + 1]
                base = '.'.join(above + ([base] if base else []))
            yield from ((node.lineno, base + '.' + alias.name) for alias in node.names)


def within(name, packages):
    return any(name == package or name.startswith(package + '.') for package in packages)


@cache
def floor(name):
    return max((package for package in MAY_IMPORT if within(name, [package])), key=len)


def faults(path, module):
    may = MAY_IMPORT[floor(module)]
    pure = within(module, PURE) and not within(module, [ENGINES])
    for line, name in imports(path, module):
        if within(name, ['neo']):
            # The version is everybody's, but not as `neo.__version__`: own_version.py says why.
            if name == 'neo.own_version.__version__':
                continue
            is_allowed = floor(name) in may or within(name, may - {'neo'})
            if name == 'neo.__version__' or not is_allowed:
                yield '%s:%d imports %s' % (module, line, name)
        elif pure and within(name, FORBIDDEN):
            yield '%s:%d is pure, and imports %s' % (module, line, name)
        elif within(module, ['neo.protocol']) and not within(
                name, sys.stdlib_module_names | {'msgpack', 'xxhash'}):
            yield '%s:%d: the protocol needs nothing but msgpack and xxhash, and imports %s' % (
                module, line, name)


@pytest.mark.parametrize('package', sorted(MAY_IMPORT.keys() - {'neo.tests'}))
def test_imports_point_down_only(package):
    found = [fault for path, module in modules() if floor(module) == package
             for fault in faults(path, module)]
    assert not found, '\n'.join(found)


def test_it_would_be_noticed(tmp_path):
    path = tmp_path / 'bad.py'
    path.write_text('import time\nfrom ..storage import node\nfrom ..cluster import ids\n')
    assert list(faults(path, 'neo.master.bad')) == [
        'neo.master.bad:1 is pure, and imports time',
        'neo.master.bad:2 imports neo.storage.node']
    path.write_text('from .. import __version__\nfrom ..own_version import __version__\n')
    assert list(faults(path, 'neo.scripts.bad')) == ['neo.scripts.bad:1 imports neo.__version__']
    path.write_text('from ..runtime import clock\n')
    assert not list(faults(path, 'neo.client.Storage'))
    path.write_text('import time\nfrom ..storage import node\n')
    assert not list(faults(path, 'neo.simulation.good'))


# Also in a name, as in NEO_2_3.  Not an amount, a part of an address, or another program's version.
OLD_RELEASE = re.compile(r'(?<![\w.=])2\.[0-8](?!\w|\.\d| ?(?:s|ms|[kMG]B|%|times)\b)'
                         r'|(?<![0-9])_2_[0-8](?![0-9])')


def old_releases(path):
    """Yield the lines whose comments, strings or names mention a release before 2.9."""
    if not OLD_RELEASE.search(path.read_text()):
        return
    with path.open() as file:
        for token in tokenize.generate_tokens(file.readline):
            if token.type != tokenize.NUMBER and OLD_RELEASE.search(token.string):
                yield token.start[0]


def test_only_the_formats_name_a_release_before_2_9():
    found = ['%s:%d' % (module, line) for path, module in modules()
             if not within(module, ['neo.formats', 'neo.tests']) for line in old_releases(path)]
    assert not found, '\n'.join(found)


def test_an_old_release_would_be_noticed(tmp_path):
    path = tmp_path / 'bad.py'
    path.write_text('# as in NEO 2.8.\n'
                    'x = NEO_2_3\n'
                    'y = f"{x} before 2.0"\n'
                    'z = 2.5, "2.9", "192.0.2.1"     # 2.5 s\n')
    assert list(old_releases(path)) == [1, 2, 3]


def test_the_parts_of_a_neoserver_are_layers():
    """Each imports only those before it, and the modules beside them, which come first."""
    parts = ['members', 'backups', 'staging', 'supervision', 'restores', 'scaling']

    def layer(name):
        part = name.split('.')[2]
        return parts.index(part) if part in parts else -1

    found = ['%s:%d imports %s' % (module, line, name)
             for path, module in modules() if module.startswith('neo.server.')
             for line, name in imports(path, module)
             if name.startswith('neo.server.') and layer(name) > layer(module)]
    assert not found, '\n'.join(found)


def test_no_product_code_runs_neobackup_by_a_command_line():
    """It builds a request.  Only that program has such a command line."""
    parsers = ['neo.scripts.backup_options.parse', 'neo.scripts.backup_options.parser']
    found = ['%s:%d imports %s' % (module, line, name)
             for path, module in modules() if not within(module, ['neo.tests'])
             for line, name in imports(path, module)
             if within(name, ['neo.scripts.neobackup'])
             or module != 'neo.scripts.neobackup'
             and name in ('neo.scripts.backup_options', *parsers)]
    assert not found, '\n'.join(found)


def test_no_product_code_takes_a_failing_disk_for_a_missing_file():
    """These methods of `Path` do so since Python 3.14.  neo/disk.py has functions that do not."""
    question = re.compile(r'(?<!\bindex)(?<!\bentry)\.(exists|is_dir|is_file)\(\)')
    found = [module for path, module in modules()
             if not within(module, ['neo.tests']) and question.search(path.read_text())]
    assert not found


def reached_from(*roots):
    """Return the names that these modules import, directly or through other modules of NEO."""
    paths = {module: path for path, module in modules()}
    reached = set(roots)
    waiting = list(roots)
    while waiting:
        module = waiting.pop()
        for _, name in imports(paths[module], module):
            if within(name, ['neo']) and name not in paths:
                name = name.rpartition('.')[0]
            if name in paths and name not in reached and name != 'neo.client.exception':
                waiting.append(name)
            reached.add(name)
    return reached


def test_the_client_core_and_its_procedures_do_no_io():
    impure = FORBIDDEN | {'neo.runtime', *FILES}
    assert 'neo.runtime.driver' in reached_from('neo.client.Storage')
    assert not [name for name in reached_from('neo.client.core.client') if within(name, impure)]
    assert not [name for name in reached_from(*PROCEDURES) if within(name, impure - {'ZODB'})]


def import_cycle(paths):
    """Return one cycle among these modules, or [].  Imports in functions and for types count."""
    graph = {}
    for module, path in paths.items():
        imported = {name if name in paths else name.rpartition('.')[0]
                    for _, name in imports(path, module)}
        graph[module] = imported - {module}
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return error.args[1][::-1]
    return []


def test_no_import_cycles():
    cycle = import_cycle({module: path for path, module in modules()
                          if not within(module, ['neo.tests'])})
    assert not cycle, ' imports '.join(cycle)


def test_a_cycle_would_be_noticed(tmp_path):
    part, whole = tmp_path / 'part.py', tmp_path / 'whole.py'
    part.write_text('if TYPE_CHECKING:\n    from .whole import Whole\n')
    whole.write_text('def make():\n    from . import part\n')
    assert set(import_cycle({'neo.part': part, 'neo.whole': whole})) == {'neo.part', 'neo.whole'}


def taken_from_the_node(tree, base=None):
    """What is taken from a node, (line, name), beyond what all nodes have.  Who is called as a
    handler, `(master, peer, packet, request id)`, may take parts, and so what it defines."""
    common = dir(base or Node(Random()))
    holders = ('node',) if base else ('node', 'master')     # a storage's `master` is a Peer

    def visit(item):
        if isinstance(item, ast.FunctionDef) and len(item.args.args) == 4 and [
                it.arg for it in item.args.args[:2]] == [holders[-1], 'peer']:
            return
        if isinstance(item, ast.Attribute) and item.attr not in common:
            holder = item.value
            name = holder.id if isinstance(holder, ast.Name) else getattr(holder, 'attr', '')
            if name.strip('_') in holders:
                yield item.lineno, item.attr
        for child in ast.iter_child_nodes(item):
            yield from visit(child)
    return list(visit(tree))


def test_parts_of_the_master_are_given_what_they_need():
    found = ['%s:%d takes `%s` from the node: it is to be given to this part when that is made'
             ' (neo/master/node.py, neo/master/serving/parts.py), or to this function' % (
                 module, line, name)
             for path, module in modules()
             if within(module, ['neo.master']) and module not in KNOW_ALL_PARTS
             for line, name in taken_from_the_node(ast.parse(path.read_text()))]
    assert not found, '\n'.join(found)


def test_parts_of_the_storage_are_given_what_they_need():
    """Nor does a part reach the others through a handler's helper, by passing it the node."""
    base, found = StorageBase(Random(), MemoryEngine(), 'test', AMOUNTS, 'here', 0), []
    for path, module in modules():
        if within(module, ['neo.storage']) and module != 'neo.storage.node':
            tree = ast.parse(path.read_text())
            if module in STORAGE_HANDLERS:
                tree.body = [item for item in tree.body if isinstance(item, ast.ClassDef)]
            else:
                found += ['%s:%d imports %s' % (module, line, name)
                          for line, name in imports(path, module)
                          if within(name, STORAGE_HANDLERS - {'neo.storage.node'})]
            found += ['%s:%d takes `%s` from the node: pass it to this part in neo/storage/node.py'
                      % (module, line, name) for line, name in taken_from_the_node(tree, base)]
    assert not found, '\n'.join(found)


def test_who_takes_a_part_from_the_node_would_be_noticed():
    assert taken_from_the_node(ast.parse('''
def finish(master, peer, packet, request_id):
    master.tables.write(packet)

class Part:
    def go_on(self):
        self._node.log('it goes on')
        self._node.tables.write(None)

def look(node):
    return node.members
''')) == [(8, 'tables'), (11, 'members')]


def test_tests_replace_only_limits_and_the_standard_library():
    patch = re.compile(r"patch\.setattr\((?:(\w[\w.]*),\s+)?'([\w.]+)'")
    found = [(module, target, name) for path, module in modules()
             for target, name in patch.findall(path.read_text())
             if target.split('.')[0] not in sys.stdlib_module_names
             and not name.split('.')[-1].isupper() and name != 'deleted_at_once']
    assert not found


def test_every_package_has_its_floor():
    assert {module.split('.')[1] for path, module in modules() if module.count('.')} == {
        package.split('.')[1] for package in MAY_IMPORT if package != 'neo'}


def test_the_source_map_begins_with_one_row_per_package():
    source_map = (ROOT.parent / 'docs/architecture.md').read_text().partition('## Source map')[2]
    listed = re.findall(r'(?m)^\| `neo/(\w+)/`', source_map.partition('###')[0])
    packages = {path.parent.name for path in ROOT.glob('*/__init__.py')}
    assert sorted(listed) == sorted(packages - {'tests'})


def test_pages_name_modules_that_exist():
    root = ROOT.parent
    named = {(page.name, path) for page in (root / 'docs').rglob('*.md')
             for path in re.findall(r'`(neo/[\w/]+\.py)`', page.read_text())}
    assert ('architecture.md', 'neo/cluster/nodes/turn.py') in named
    assert not [it for it in sorted(named) if not (root / it[1]).is_file()]
