"""tools/mutate --conditions: force each condition of a module to be true and to be false, move
each boundary (`<` to `<=`, and back), swap `all` and `any`, and drop each call whose result is
unused, except logging.

tools/conditions.toml lists the modules that may have no survivors, and their tests.  Any other
module can be named, and gets the tests of its package.  No file is changed: a module is
rewritten while it is imported, so that each of its conditions passes through `Switch`.  One run of
the tests records in which tests each mutant would make a difference.  Each mutant then runs in a
fork of the process that has collected the tests, with only those tests, until one fails.
Processes that a test starts with a new interpreter run the unchanged code.
"""
import ast
import hashlib
import json
import operator
import os
import re
import select
import signal
import sys
import tempfile
import time
import tomllib
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partialmethod
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from typing import Any

SWITCH = '__condition__'        # the name of `Switch` in a rewritten module
SILENCE = 120                   # seconds without a finished test, after which a fork is killed
SLOWER, SPARE = 10, 1.0         # a test loops if it takes 10 times its usual CPU time, plus 1 s
MOVED = {ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt}
SWAPPED = {'all': 'any', 'any': 'all'}
LOGGING = re.compile(r'(.*\.)?_?log|LOGGER\.\w+')       # functions whose calls are not dropped

Mutant = tuple[str, str]        # its file and its name


def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()[:16]


# -- the mutants of a module ------------------------------------------------------------------
class Rewriter(ast.NodeTransformer):
    """Wraps the conditions inside functions.  A mutant's name has no line number, so that it stays
    valid when other code changes: `Cache.load: tid is None -> False`."""

    def __init__(self, file: str) -> None:
        self._file = file
        self._scope: list[str] = []
        self._in_function = False
        self._seen: Counter[str] = Counter()
        self.lines: dict[str, int] = {}         # {name of a mutant: its line}

    def visit(self, node: Any) -> Any:
        if isinstance(node, ast.Assert):
            return node
        if isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)):
            outer = self._in_function
            self._in_function = outer or not isinstance(node, ast.ClassDef)
            self._scope.append(node.name)
            self.generic_visit(node)
            self._scope.pop()
            self._in_function = outer
            return node
        if not self._in_function:
            return self.generic_visit(node)
        if isinstance(node, (ast.If, ast.IfExp)):
            node.test = Condition(node.test, {True, False})
        elif isinstance(node, ast.While):
            node.test = Condition(node.test, {False})
        elif isinstance(node, ast.comprehension):
            node.ifs = [Condition(test, {True, False}) for test in node.ifs]
        elif isinstance(node, ast.Expr) and is_droppable(node.value):
            return self._make_optional(node)
        elif is_quantifier(node):
            return self._make_swappable(node)
        elif isinstance(node, Condition):
            return self._wrap(node.test, node.values)
        elif isinstance(node, (ast.BoolOp, ast.Compare)) or (
                isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not)):
            return self._wrap(node, set() if isinstance(node, ast.BoolOp) else {True, False})
        return self.generic_visit(node)

    def _wrap(self, node: Any, values: set[bool]) -> Any:
        if isinstance(node, ast.Constant):
            return node
        text = self._unique(ast.unparse(node))
        if isinstance(node, ast.BoolOp):
            # Each operand is dropped in turn.  A test that notices this also notices when all are.
            neutral = isinstance(node.op, ast.And)
            node.values = [self._wrap(operand, {neutral}) for operand in node.values]
            values = values - {neutral}
        elif isinstance(node, ast.Compare) and has_boundary(node):
            self._wrap_operands(node, text)
        elif is_quantifier(node):
            node = self._make_swappable(node)
        else:
            self.generic_visit(node)
        if not values:
            return node
        self.lines.update({'%s -> %s' % (text, value): node.lineno for value in sorted(values)})
        names = tuple((self._file, '%s -> %s' % (text, value)) for value in (True, False))
        return ast.copy_location(call_switch('decide', node, names), node)

    def _wrap_operands(self, node: Any, text: str) -> None:
        """Make each operand an `Operand`.  A chain still evaluates each once, and stops early."""
        mutants: list[Mutant | None] = [None] * (len(node.ops) + 1)
        for place, comparison in enumerate(node.ops):
            if type(comparison) in MOVED:
                moved = ast.Compare(node.left, list(node.ops), node.comparators)
                moved.ops[place] = MOVED[type(comparison)]()
                name = '%s -> %s' % (text, ast.unparse(moved))
                self.lines[name] = node.lineno
                mutants[place] = self._file, name
        self.generic_visit(node)
        operands = node.left, *node.comparators
        node.left, *node.comparators = [call_switch('operand', operand, mutant)
                                        for operand, mutant in zip(operands, mutants)]

    def _make_optional(self, node: ast.Expr) -> ast.If:
        name = self._unique('%s -> dropped' % ast.unparse(node))
        self.lines[name] = node.lineno
        self.generic_visit(node)
        is_kept = call_switch('decide', ast.Constant(True), (None, (self._file, name)))
        return ast.copy_location(ast.If(is_kept, [node], []), node)

    def _make_swappable(self, node: Any) -> Any:
        name = self._unique('%s -> %s' % (ast.unparse(node), SWAPPED[node.func.id]))
        self.lines[name] = node.lineno
        self.generic_visit(node)
        node.func = call_switch('quantifier', node.func, (self._file, name))
        return node

    def _unique(self, code: str) -> str:
        text = '%s: %s' % ('.'.join(self._scope), code)
        self._seen[text] += 1
        return text if self._seen[text] == 1 else '%s #%d' % (text, self._seen[text])


def has_boundary(node: ast.Compare) -> bool:
    """A chain with `is` or `in` does not count: an `Operand` cannot take part in those."""
    others = {type(comparison) for comparison in node.ops} - {ast.Eq, ast.NotEq}
    return bool(others) and others.issubset(MOVED)


def is_quantifier(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func) in SWAPPED


def is_droppable(node: ast.expr) -> bool:
    call = node.value if isinstance(node, ast.YieldFrom) else node
    return isinstance(call, ast.Call) and not LOGGING.fullmatch(ast.unparse(call.func))


def call_switch(method: str, value: ast.expr, constant: Any) -> ast.Call:
    function = ast.Attribute(ast.Name(SWITCH, ast.Load()), method, ast.Load())
    return ast.Call(function, [value, ast.Constant(constant)], [])


class Condition(ast.expr):
    """An expression that decides a branch, until `Rewriter` visits it."""

    def __init__(self, test: ast.expr, values: set[bool]) -> None:
        self.test, self.values = test, values


class Module:

    def __init__(self, root: Path, entry: dict[str, Any]) -> None:
        self.file: str = entry['file']
        self.tests: list[str] = entry['tests']
        self.harmless: dict[str, str] = entry.get('harmless', {})
        for path in self.file, *self.tests:
            if not (root / path).exists():
                raise ValueError('%s: there is no %s' % (self.file, path))
        self.path = root / self.file
        self.digest = digest(self.path) + digest(Path(__file__))        # both decide the mutants
        rewriter = Rewriter(self.file)
        self.tree = ast.fix_missing_locations(rewriter.visit(ast.parse(self.path.read_text())))
        self.mutants = dict(sorted(rewriter.lines.items(), key=lambda item: item[1]))
        if 'functions' in entry:
            self._limit_to(entry['functions'])

    def _limit_to(self, functions: list[str]) -> None:
        kept = {}
        for function in functions:
            found = {name: line for name, line in self.mutants.items()
                     if name.startswith((function + ':', function + '.'))}
            if not found:
                raise ValueError('%s: %s has no mutants' % (self.file, function))
            kept.update(found)
        self.mutants = kept

    def owns(self, test_file: str) -> bool:
        return any(Path(test_file).is_relative_to(path) for path in self.tests)


class Switch:
    """What a rewritten module calls wherever it has a mutant."""

    def __init__(self) -> None:
        self.active: Mutant | None = None
        self.reached: set[Mutant] = set()       # mutants that would have changed a value

    def decide(self, value: Any, names: tuple[Mutant, Mutant]) -> Any:
        """`names` are the mutants that invert a false value, and a true one."""
        true = bool(value)
        if names[true] == self.active:
            return not true
        self.reached.add(names[true])
        return value

    def quantifier(self, written: Any, mutant: Mutant) -> Any:
        """Return `all` or `any`.  The mutant counts as reached even if both would agree: finding
        that out would evaluate items that `written` skips."""
        if mutant == self.active:
            return any if written is all else all
        self.reached.add(mutant)
        return written

    def operand(self, value: Any, mutant: Mutant | None) -> 'Operand':
        return Operand(self, value, mutant)


class Operand:
    """A value in a comparison.  Its `mutant` moves the boundary of the operator to its right."""

    def __init__(self, switch: Switch, value: Any, mutant: Mutant | None) -> None:
        self._switch, self.value, self._mutant = switch, value, mutant

    def _compare(self, written: Any, moved: Any, other: 'Operand') -> Any:
        result = written(self.value, other.value)
        try:
            differs = moved(self.value, other.value) != result
        except TypeError:               # a class may define only `<`
            differs = False
        if differs and self._mutant is not None:
            return self._switch.decide(result, (self._mutant, self._mutant))
        return result

    __lt__ = partialmethod(_compare, operator.lt, operator.le)
    __le__ = partialmethod(_compare, operator.le, operator.lt)
    __gt__ = partialmethod(_compare, operator.gt, operator.ge)
    __ge__ = partialmethod(_compare, operator.ge, operator.gt)

    def __eq__(self, other: Any) -> Any:
        return self.value == other.value


class Finder:
    """Imports the rewritten modules.  Their byte code is not cached."""

    def __init__(self, modules: list[Module], switch: Switch) -> None:
        self._modules = {str(module.path): module for module in modules}
        self._switch = switch

    def find_spec(self, name: str, path: Any, target: Any = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin not in self._modules:
            return None
        code = compile(self._modules[spec.origin].tree, spec.origin, 'exec')
        switch = self._switch

        class Loader(SourceFileLoader):
            def exec_module(self, module: Any) -> None:
                setattr(module, SWITCH, switch)
                exec(code, vars(module))
        spec.loader = Loader(name, spec.origin)
        return spec


# -- running tests ----------------------------------------------------------------------------
def forked(work: Callable[[], Iterator[Any]]) -> Iterator[Any]:
    """Yield what `work` yields in a child process, until the child exits, dies or hangs."""
    reading, writing = os.pipe()
    sys.stdout.flush()
    pid = os.fork()
    if not pid:
        try:
            os.setsid()
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            with open(writing, 'w') as pipe:
                for message in work():
                    print(json.dumps(message), file=pipe, flush=True)
                print(file=pipe)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(writing)
    try:
        rest, ended, heard = b'', False, time.monotonic()
        while time.monotonic() < heard + SILENCE:
            # The child's own children may keep the pipe open after it has died.
            if not select.select([reading], [], [], 0 if ended else 1)[0]:
                if ended:
                    return
                ended = bool(os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
                continue
            data, heard = os.read(reading, 1 << 16), time.monotonic()
            *lines, rest = (rest + data).split(b'\n')
            yield from map(json.loads, filter(None, lines))
            if not data or b'' in lines:
                return
    finally:
        os.close(reading)
        os.kill(pid, signal.SIGKILL)
        try:
            os.killpg(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        os.waitpid(pid, 0)


def passes(item: Any, following: Any) -> bool:
    from _pytest.runner import runtestprotocol
    return not any(report.failed for report in runtestprotocol(item, False, following))


class Campaign:
    """A plugin for pytest that runs the mutants in place of the tests.

    What is known about a module holds until its text changes.  The tests of a file are recorded
    again, and tried on the survivors, when that file changes.  A mutant that was noticed is run
    again only if the test that noticed it is gone."""

    def __init__(self, root: Path, modules: list[Module], resume: Path | None) -> None:
        self._root, self._modules, self._resume = root, modules, resume
        self._known = json.loads(resume.read_text()) if resume and resume.exists() else {}
        for module in modules:
            if self._known.get(module.file, {}).get('digest') != module.digest:
                self._known[module.file] = {
                    'digest': module.digest,
                    'files': {},        # {test file: [digest, {test: [CPU seconds, [mutant]]}]}
                    'noticed': {},      # {mutant: test}
                    'passed': {}}       # {mutant: [digest of a test file that it has survived]}
        self._items: dict[str, Any] = {}
        self._saved = time.monotonic()
        self._report = os.fdopen(os.dup(1), 'w', buffering=1)       # pytest captures stdout
        self.switch = Switch()
        self.survivors = 0

    def pytest_runtestloop(self, session: Any) -> bool:
        if session.testsfailed:
            raise session.Failed('the tests cannot be collected')
        self._items = {item.nodeid: item for item in session.items}
        files = {file: digest(self._root / file)
                 for file in dict.fromkeys(test.partition('::')[0] for test in self._items)}
        try:
            for module in self._modules:
                for file in filter(module.owns, files):
                    if self._known[module.file]['files'].get(file, [''])[0] != files[file]:
                        self._record(session, file, files[file])
                self._judge(module)
        finally:
            self._save()
        return True

    def _save(self, interval: float = 0) -> None:
        if self._resume is not None and time.monotonic() >= self._saved + interval:
            new = self._resume.with_suffix('.new')
            new.write_text(json.dumps(self._known))
            new.replace(self._resume)
            self._saved = time.monotonic()

    def _record(self, session: Any, file: str, version: str) -> None:
        """Run the tests of a file without a mutant, for all modules at once."""
        items = [item for test, item in self._items.items() if test.partition('::')[0] == file]

        def work() -> Iterator[Any]:
            for item, following in zip(items, [*items[1:], None]):
                self.switch.reached.clear()
                began = time.process_time()
                if not passes(item, following):
                    return
                yield item.nodeid, time.process_time() - began, list(self.switch.reached)
        results = list(forked(work))
        if len(results) < len(items):
            print('%s fails without a mutant' % items[len(results)].nodeid, file=self._report)
            raise session.Failed
        for module in self._modules:
            self._known[module.file]['files'][file] = version, {
                test: (seconds, names) for test, seconds, reached in results
                if (names := [name for where, name in reached if where == module.file])}
        self._save(10)

    def _judge(self, module: Module) -> None:
        known = self._known[module.file]
        noticed, passed = known['noticed'], known['passed']
        reaching: dict[str, list[tuple[float, str, str]]] = {}
        for file, (version, tests) in known['files'].items():
            for test, (seconds, names) in tests.items():
                for name in names if module.owns(file) and test in self._items else ():
                    reaching.setdefault(name, []).append((seconds, test, version))
        counts: Counter[str] = Counter()
        for name, line in module.mutants.items():
            if noticed.get(name) not in self._items and name not in module.harmless:
                noticed.pop(name, None)
                # First the tests that have noticed something here, then the fast ones.
                useful = set(noticed.values())
                tests = [(seconds, test, version)
                         for seconds, test, version in reaching.get(name, ())
                         if version not in passed.get(name, ())]
                tests.sort(key=lambda run: run[0] / (20 if run[1] in useful else 1))
                if tests and (failed := self._first_failure((module.file, name), tests)):
                    noticed[name] = failed
                else:
                    passed[name] = sorted({version for _, _, version in reaching.get(name, ())})
                    print('%s:%d: %s  (%s)' % (
                        module.file, line, name, 'NOT NOTICED' if name in reaching
                        else 'NOT REACHED'), file=self._report)
                self._save(10)
            counts['harmless' if name in module.harmless else
                   'noticed' if name in noticed else 'survived'] += 1
        self.survivors += counts['survived']
        print('%s: %d mutants: %d noticed, %d harmless, %d survived' % (
            module.file, len(module.mutants), counts['noticed'], counts['harmless'],
            counts['survived']), file=self._report)

    def _first_failure(self, mutant: Mutant, tests: list[tuple[float, str, str]]) -> str | None:
        items = [self._items[test] for _, test, _ in tests]

        def work() -> Iterator[Any]:
            self.switch.active = mutant
            for (seconds, _, _), item, following in zip(tests, items, [*items[1:], None]):
                signal.setitimer(signal.ITIMER_PROF, seconds * SLOWER + SPARE)
                if not passes(item, following):
                    return
                yield item.nodeid
        done = len(list(forked(work)))
        return tests[done][1] if done < len(tests) else None


# -- the command ------------------------------------------------------------------------------
def package_tests(root: Path, file: str) -> list[str]:
    """Return the test directory of the innermost package of `file` that has one, or []."""
    for package in reversed(Path(file).parent.parts):
        if (root / 'neo' / 'tests' / package).is_dir():
            return ['neo/tests/' + package]
    return []


def choose(root: Path, wanted: list[str], tests: list[str] | None,
           fallback: list[str]) -> list[Module]:
    """Return the `wanted` modules.  A directory stands for the listed modules in it, [] for all.

    `tests` replace the usual tests of each module.  An unlisted module whose package has no tests
    gets `fallback`.  Raise ValueError on errors."""
    entries = tomllib.loads((root / 'tools' / 'conditions.toml').read_text())['module']
    chosen: dict[str, Any] = {}
    for path in wanted or ['']:
        found = {entry['file']: entry for entry in entries
                 if Path(entry['file']).is_relative_to(path)}
        if found:
            chosen |= found
        elif path.endswith('.py'):
            chosen[path] = {'file': path, 'tests': package_tests(root, path) or fallback}
        else:
            raise ValueError('tools/conditions.toml lists no module in %s: name a file' % path)
    if tests:
        for entry in chosen.values():
            entry['tests'] = tests
    return [Module(root, entry) for entry in chosen.values()]


def main(root: Path, modules: list[Module], resume: Path | None, only_list: bool,
         match: str) -> int:
    """Returns 1 if a mutant survives, and 2 if the tests fail without one."""
    for module in modules:
        for name in sorted(module.harmless.keys() - module.mutants.keys()):
            print('%s has no mutant %r any more: remove it from the list' % (module.file, name))
        module.mutants = {name: line for name, line in module.mutants.items()
                          if re.search(match, name)}
        if only_list:
            print('%-44s %4d mutants' % (module.file, len(module.mutants)))
    if only_list:
        return 0
    campaign = Campaign(root, modules, resume and resume.resolve())
    sys.meta_path.insert(0, Finder(modules, campaign.switch))
    sys.path.insert(0, str(root))
    os.chdir(root)
    signal.signal(signal.SIGTERM, signal.default_int_handler)   # so that the fork is killed too
    # Mutants delete the wrong files, so they get a temporary directory of their own.
    with tempfile.TemporaryDirectory(prefix='neo-') as folder:
        tempfile.tempdir = os.environ['TMPDIR'] = folder
        os.environ['HYPOTHESIS_STORAGE_DIRECTORY'] = folder
        import pytest
        from hypothesis import Phase, settings
        # Any failing example will do, so it is not shrunk.  Later profiles inherit this.
        settings.register_profile('mutate', phases=[Phase.explicit, Phase.generate])
        settings.load_profile('mutate')
        code = pytest.main(
            ['-qq', '--no-header', '--tb=native', '--assert=plain', '-p', 'no:cacheprovider',
             *outermost({path for module in modules for path in module.tests})],
            plugins=[campaign])
    return 2 if code else int(campaign.survivors > 0)


def outermost(paths: set[str]) -> list[str]:
    return sorted(path for path in paths if paths.isdisjoint(map(str, Path(path).parents)))
