"""Nobody else writes into our lines."""
import pytest

from neo.cluster.formatting import printable


@pytest.mark.parametrize('text, shown', [
    ('storage 1 äöü', 'storage 1 äöü'),
    ('a\nb', 'a\\nb'),
    ('\x1b[2Jgone\r', '\\x1b[2Jgone\\r'),
    ('\u202eabc', '\\u202eabc'),
])
def test_what_is_shown(text: str, shown: str) -> None:
    assert printable(text) == shown
