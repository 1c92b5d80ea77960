"""The tables of options: those of daemons and clients, and those of the other programs."""
import argparse
import inspect
import re
from collections.abc import Iterable, Iterator
from typing import Any

from neo.client import config, uri
from neo.client.Storage import Storage
from neo.configuration import options
from neo.protocol.limits import MiB
from neo.scripts import neobackup, neomigrate, neosimple, server_processes
from neo.storage.engine.sqlite.sqlite_settings import DEFAULTS, SETTINGS

from .tables import code, table, with_tables

# The accepted syntax, by conversion function.
VALUES = {
    config.masters: '`HOST:PORT …`', config.size: 'bytes', config.duration: 'seconds',
    config.compress: 'yes, no, `zlib`, `zlib=1` to `9`, `zstd`, `zstd=1` to `22`',
    config.boolean: 'yes or no', config.path: 'path', config.label: 'text',
    str: 'text'}


def marked(text: str) -> str:
    """Format option names as code."""
    return re.sub(r'(?<![\w`])(--[a-z][a-z-]*)', r'`\1`', ' '.join(text.split()))


def sentence(text: str) -> str:
    text = marked(text)
    return text[:1].upper() + text[1:].rstrip('.') + '.' * bool(text)


# -- command lines ------------------------------------------------------------------------------
class Entry:
    """One option of an argparse parser."""

    def __init__(self, action: argparse.Action, option: Any = None) -> None:
        self.flags = ', '.join(map(code, action.option_strings)) or code(action.metavar)
        self.key = code(option.key) if option is not None and option.in_file else '–'
        self.value = self._value(action, option)
        text = (action.help or '') % vars(action)
        found = re.fullmatch(r'(.*?)(?: \((?:default: (.*)|(required))\))?', text, re.S)
        assert found is not None
        needed = action.required and action.nargs != '*'
        self.default = marked(found[2] or found[3] or ('required' if needed else '–'))
        self.meaning = sentence(found[1])

    def _value(self, action: argparse.Action, option: Any) -> str:
        if action.nargs == 0:
            return '–; yes or no in a file' if option is not None and option.in_file else '–'
        converter = action.type if option is None else option.convert
        extent = getattr(converter, 'range', None)
        return code(action.metavar or action.dest.upper()) + (
            ', %d to %d' % extent if extent else '')


def entries(parser: argparse.ArgumentParser, known: Iterable[Any] = ()) -> Iterator[Entry]:
    by_name = {option.attribute: option for option in known}
    for action in parser._actions:
        if action.dest not in ('help', 'version'):      # argparse words these itself
            yield Entry(action, by_name.get(action.dest))


def program(parser: argparse.ArgumentParser) -> str:
    return table(['option', 'value', 'default', 'meaning'], *[
        [entry.flags, entry.value, entry.default, entry.meaning] for entry in entries(parser)])


def daemons() -> Iterator[tuple[str, str]]:
    """Yield `(name, table)`, beginning with the options that all daemons share."""
    found = {daemon: {entry.flags: entry for entry in entries(
        options.parser_of(daemon, ''), options.options_of(daemon))} for daemon in options.DAEMONS}
    # The same letter may be another option of another daemon: only whole spellings are compared.
    shared = set.intersection(*map(set, found.values()))
    yield 'daemons', daemon_table([
        (entry, defaults([(daemon, found[daemon][flags].default) for daemon in found]))
        for flags, entry in found[options.MASTER].items() if flags in shared])
    for daemon, own in found.items():
        yield daemon, daemon_table([
            (entry, entry.default) for flags, entry in own.items() if flags not in shared])


def defaults(each: list[tuple[str, str]]) -> str:
    texts = {text for _, text in each}
    return texts.pop() if len(texts) == 1 else '; '.join('%s: %s' % item for item in each)


def daemon_table(rows: list[tuple[Entry, str]]) -> str:
    return table(['option', 'key in neo.conf', 'value', 'default', 'meaning'], *[
        [entry.flags, entry.key, entry.value, default, entry.meaning] for entry, default in rows])


def sqlite_settings() -> str:
    return table(['setting', 'value', 'default'], *[
        [code(key), ', '.join(map(code, allowed)) if allowed else
         'number of pages, or of KiB if negative', code(DEFAULTS[key])]
        for key, allowed in SETTINGS.items()])


# -- clients --------------------------------------------------------------------------------------
def clients() -> str:
    signature = inspect.signature(Storage).parameters
    rows = []
    for key, info in uri.section():
        name = info.attribute           # in a URI too
        description = ' '.join((info.description or '').split())
        meaning, _, unset = description.partition(' Default: ')
        value = signature[name].default
        default = 'required' if info.minOccurs else unset.rstrip('.') or shown(value, info.datatype)
        assert info.minOccurs or bool(unset) == (value is None), name
        rows.append([code(name), code(key), VALUES[info.datatype], default, sentence(meaning)])
    missing = signature.keys() - {row[0].strip('`') for row in rows}
    assert not missing, missing
    return table(['Python, URI', '`<NEOStorage>`', 'value', 'default', 'meaning'], *rows)


def shown(value: Any, datatype: Any) -> str:
    if isinstance(value, bool):
        return 'yes' if value else 'no'
    return '%dMB' % (value // MiB) if datatype is config.size else '%g' % value


# -- all together -------------------------------------------------------------------------------
def pages() -> dict[str, str]:
    return {
        **with_tables('docs/reference/options.md', {
            **dict(daemons()), 'sqlite': sqlite_settings(), 'clients': clients()}),
        **with_tables('docs/reference/programs.md', {
            'neobackup': program(neobackup.parser()), 'neomigrate': program(neomigrate.parser()),
            'neoserver': program(server_processes.parser()),
            'neosimple': program(neosimple.parser())})}
