"""Nobody else writes into our lines."""
import json
import sys
import unicodedata

import pytest

from neo.cluster.formatting import MARK, json_text, printable


@pytest.mark.parametrize('text, shown', [
    ('storage 1 äöü', 'storage 1 äöü'),
    ('a\nb', 'a\\nb'),
    ('\x1b[2Jgone\r', '\\x1b[2Jgone\\r'),
    ('\u202eabc', '\\u202eabc'),
])
def test_what_is_shown(text: str, shown: str) -> None:
    assert printable(text) == shown


@pytest.mark.long
def test_no_character_can_reorder_a_line() -> None:
    controls = 'LRE', 'RLE', 'LRO', 'RLO', 'PDF', 'LRI', 'RLI', 'FSI', 'PDI'
    for character in map(chr, range(sys.maxunicode + 1)):
        direction = unicodedata.bidirectional(character)
        if direction in ('R', 'AL', 'AN', *controls):
            shown = printable(character)
            assert shown.isascii() or shown == MARK + character + MARK and direction not in controls
            assert json_text(character).isascii() and json.loads(json_text(character)) == character


def test_right_to_left_text_stays_readable_and_in_its_column() -> None:
    shalom, olam = '\u05e9\u05dc\u05d5\u05dd', '\u05e2\u05d5\u05dc\u05dd'
    shown = printable('%s %s | %s | 10.0.0.2 Zürich' % (shalom, olam, olam))
    assert shown.replace(MARK, '^') == '^%s %s^ | ^%s^ | 10.0.0.2 Zürich' % (shalom, olam, olam)
    assert printable(shown) == shown and json_text('Zürich') == '"Zürich"'
