"""An interrupt at an unprotected jump would leave a lock held: see runtime/system/locks.py.

The jumps differ between versions of Python, and the release check runs this on each.
"""
import ast
import dis
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

NEO = Path(__file__).parents[2]
# Signal handlers run only in the main thread.
IN_OTHER_THREADS = {'LogWriter._await_work'}


def functions(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from functions(constant)


def unprotected_lines(function: CodeType) -> Iterator[int]:
    """Yield the lines of the jumps that have no exception handler, although their loop has one."""
    bytecode = dis.Bytecode(function)
    protected = {offset for entry in bytecode.exception_entries
                 for offset in range(entry.start, entry.end)}
    for instruction in bytecode:
        if (instruction.opname == 'JUMP_BACKWARD' and instruction.argval in protected
                and instruction.offset not in protected):
            yield instruction.line_number


def locked_blocks(tree: ast.Module) -> Iterator[ast.With]:
    """Locks are the only context managers that exist before their block."""
    for node in ast.walk(tree):
        if isinstance(node, ast.With):
            if any(not isinstance(item.context_expr, ast.Call) for item in node.items):
                yield node


def test_no_lock_is_held_over_an_unprotected_jump() -> None:
    found = []
    for path in [*NEO.glob('client/**/*.py'), *NEO.glob('runtime/**/*.py')]:
        tree = ast.parse(path.read_text())
        blocks = list(locked_blocks(tree))
        if not blocks:
            continue
        for function in functions(compile(tree, path, 'exec')):
            if function.co_qualname in IN_OTHER_THREADS:
                continue
            own = [block for block in blocks if block.lineno > function.co_firstlineno]
            for line in unprotected_lines(function):
                if any(block.lineno < line <= block.end_lineno for block in own):
                    found.append('%s:%d' % (path.relative_to(NEO), line))
    assert found == []
