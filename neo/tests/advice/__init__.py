"""Advice is tested by following it.

A test brings a situation about, takes the command from the message with `advised`, runs it, and
checks that the problem has ended and that nothing is lost.  It may be in any folder.
test_catalog.py fails for each command in a message that no test takes in this way.
"""
import re
import shlex

PROGRAM = re.compile(r'(?<![\w/.-])neo(?:ctl|backup|migrate|storage|master|admin) (?=[-a-z%])')
FORMAT = re.compile(r'%(?:\(\w+\))?[#0-9.]*[sdxgrf]')


def advised(message, quote, source='', **placeholders):
    """Return the arguments of the command that `message` advises, without the program's name.

    `quote` is a literal part of the string in the product, with its % formats, that ends with the
    command.  If several strings contain it, `source` is the end of the right module's path.
    `placeholders` replace words in capitals, such as STORAGE='S1'.
    """
    start = command_start(quote)
    command = quote[start:].rstrip('`')
    value = r'[^`\n]+?' if quote.endswith('`') else r'[^\s`]*[^\s`.,;:)]'
    end = '`' if quote.endswith('`') else r'(?![\w-]| -)'
    pattern = '%s(%s)%s' % (_pattern(quote[:start], '.*?'), _pattern(command, value), end)
    found = re.search(pattern, message)
    assert found, '%r is not advised by: %s' % (quote, message)
    line = found[1]
    for placeholder, word in placeholders.items():
        assert placeholder in line, line
        line = re.sub(placeholder + '…?', str(word), line)
    return shlex.split(line)[1:]


def command_start(quote):
    """Return where the last command in `quote` begins."""
    starts = [found.start() for found in PROGRAM.finditer(quote)]
    assert starts, 'there is no command in %r' % quote
    return starts[-1]


def _pattern(text, value):
    return value.join(re.escape(part).replace(r'\ ', r'\s+') for part in FORMAT.split(text))
