"""A message that refuses an application says what to do, or docs/troubleshooting.md does."""
import ast
import re
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

from .pages import text

PACKAGE = Path(__file__).parents[1]
# The functions that refuse an application, or word the reason.  Their messages are found in them,
# in the constants that they use, and in the functions of the same module that they call.
REFUSING = {
    'admin/node.py': 'identify',
    'client/config.py': 'open size',
    'client/core/primary.py': 'answered lost',
    'client/core/sites/choice.py': '_refusal _choose _why_foreign',
    'client/environment.py': 'open',
    'cluster/nodes/node.py': 'identify keep_waiting',
    'cluster/nodes/roles.py': 'why_not_be',
    'master/admission.py': 'identify',
    'master/cluster.py': 'check_name',
    'master/leading/peer_masters.py': 'why_waits',
    'master/leading/redirection.py': 'text',
    'master/node.py': 'identify',
    'master/refusal.py': 'refusals',
    'protocol/versions.py': 'agree',
    'runtime/security/greeting.py': 'open',
    'runtime/security/psk.py': '_identify_peer _why_failed',
    'runtime/security/tls.py': 'open',
    'server/backups/admission.py': 'refusal',
    'server/members/membership.py': '_refusal _why_contested _as_member',
    'server/staging/admission.py': 'refusal',
    'server/supervision/notices.py': 'attach_to_master',
    'server/volume.py': 'why_emptied',
    'setup/instance.py': '__init__',
    'storage/node.py': 'identify',
    'storage/readers/reader.py': 'identify',
    'storage/serve_clients.py': 'identify',
    'variables.py': 'check_secret_file',
}
# These functions refuse only storages, write only to a log, or add advice to another message.
NOT_FOLLOWED = {'_identify_storage', '_text', 'how_to_return', 'why_not_together', 'log', 'log_of',
                'warn_of', 'info', 'drop', '_use'}
# The beginnings of texts that are only a part of a message, or that no application receives.
NOT_REFUSALS = (
    'To accept the data as', 'Keep RELSTORAGE_DSN', 'Repeat it until', ', with its disk mounted',
    'Keep USE_NEO off', '%s until the migration',
    '. A return to the earlier', 'They are ', 'give the server its backup', ' (if all addresses',
    'is not among the masters', 'is not listed by the master', 'this is a master of cluster',
    'a reader accepts only', 'a storage accepts only', 'a client has to get its id',
    'this node expects no')
# A clause that tells the reader what to do.
ADVICE = re.compile(r'[:.,] (check|correct|give|make|remove|repeat|restart|run|save|see|set'
                    r'|upgrade|use) ', re.I)
# These say it in other words, or in a part that is added to them.
OTHER_ADVICE = re.compile('has to be restarted|opens by itself|says what to do|is required'
                          '|the migration into the cluster has not finished'
                          '|than the site on the other servers|from the past of the site'
                          '|the cluster has lost transactions|it has an older term')
PREFIX = 'applications are refused, because '
# What a module contains if it refuses applications.
SIGNS = re.compile(r'applications are refused, because|the application cannot start|def identify\('
                   r'|(?<!class )ClusterRefused\(|Refusal\(RefusalCause|master\.refusal = '
                   r'|= REFUSED \+')
# These admit only masters or storages.
NOT_REFUSING = 'master/leading/links.py', 'storage/replication/peers/links.py'


def messages(module: str, start: list[str]) -> Iterator[str]:
    """Yield the texts of three words or more that these functions can use."""
    tree = ast.parse((PACKAGE / module).read_text())
    constants = vars(import_module('neo.' + module.removesuffix('.py').replace('/', '.')))
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    assert set(start) <= {function.name for function in functions}, module
    names = list(start)
    for name in names:
        nodes: list[ast.AST] = [function for function in functions if function.name == name]
        for node in nodes:
            value = None
            if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
                continue                # a docstring
            if isinstance(node, ast.Call):
                called = getattr(node.func, 'id', None) or getattr(node.func, 'attr', '')
                if called in NOT_FOLLOWED:
                    nodes += [word for word in node.args if called == '_text']
                    continue
                if called not in names:
                    names.append(called)
            elif isinstance(node, ast.Constant):
                value = node.value
            elif isinstance(node, ast.Name):
                value = constants.get(node.id)
            if isinstance(value, str) and len(value.split()) >= 3:
                yield value
            nodes += ast.iter_child_nodes(node)


@cache
def refusals() -> set[str]:
    """Return the messages, with … in place of each value."""
    found = {message for module, names in REFUSING.items()
             for message in messages(module, names.split())}
    return {re.sub(r'%(\(\w+\))?#?\w', '…', message.removeprefix(PREFIX)).strip('… ')
            for message in found if message != PREFIX and not message.startswith(NOT_REFUSALS)}


def quotes(page: str) -> set[str]:
    """Return the quotes in the first column of the tables that explain messages."""
    tables = re.findall(r'^\| Message \|.*\n((?:\|.*\n)+)', page, re.M)
    cells = re.findall(r'^\|(.*?) \|', ''.join(tables), re.M)
    return set(re.findall('`(.+?)`', ' '.join(cells)))


def quoted_by(quote: str) -> set[str]:
    """Return the refusals that a reader would take this quote for."""
    pattern = re.compile('.*'.join(re.escape(part.strip()) for part in quote.split('…')))
    return set(filter(pattern.search, refusals()))


def unexplained(page: str) -> set[str]:
    """A quote counts only if it fits a single refusal, so that a new one needs its own."""
    fitting = [quoted_by(quote) for quote in quotes(page) if len(quote.split()) > 1]
    without_advice = {message for message in refusals()
                      if not ADVICE.search(message) and not OTHER_ADVICE.search(message)}
    return without_advice.difference(*[found for found in fitting if len(found) == 1])


def test_every_refusal_is_explained() -> None:
    assert unexplained(text('troubleshooting.md')) == set()


def test_a_missing_refusal_is_noticed() -> None:
    quote = '`this is a storage, not a master`'
    missing, = unexplained(text('troubleshooting.md').replace(quote, '`this is`'))
    assert missing.startswith('this is a storage')


def test_every_quoted_refusal_exists() -> None:
    section = text('troubleshooting.md').partition('\n## Applications are refused')[2]
    quoted = quotes(section.partition('\n## ')[0])
    assert len(quoted) > 25
    assert [quote for quote in quoted if not quoted_by(quote)] == []


def test_no_other_module_refuses_applications() -> None:
    for path in PACKAGE.rglob('*.py'):
        module = path.relative_to(PACKAGE).as_posix()
        if module in REFUSING or module.startswith(('tests/', 'simulation/', *NOT_REFUSING)):
            continue
        assert not SIGNS.search(path.read_text()), 'add %s to REFUSING' % module
