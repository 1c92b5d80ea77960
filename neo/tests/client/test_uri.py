"""URIs as anybody may write them: a storage that can be opened, or a ValueError."""
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from ...client.uri import resolve, resolve_tls, section

KEYS = [key for key, _ in section() if key]
VALUES = ['', '1', '-1', 'yes', '1e999', 'nan', '5MB', '5 MB', '-5MB', '1s', '99999999999999d',
          '/x', '%00', '%ff', '"', '#', 'zlib=9', 'zlib=99', 'zstd=', '٣', '٣MB', '1_0', '1.5s']


def check(uri: str) -> None:
    for function in resolve, resolve_tls:
        try:
            storage, others = function(uri)
        except ValueError as error:
            assert str(error)
        else:
            assert callable(storage) and isinstance(others, dict)


@pytest.mark.release
@given(st.text(max_size=60))
@example('neo://x@[::1:2')
def test_any_text(text: str) -> None:
    check(text)
    check('neo://' + text)
    check('neo://test@' + text)
    check('neo://test@127.0.0.1:1?' + text)


@pytest.mark.release
@settings(max_examples=300)
@given(st.lists(st.tuples(st.sampled_from(KEYS), st.sampled_from(VALUES) | st.text(max_size=9)),
                max_size=3))
def test_any_value_of_an_option(options: list[tuple[str, str]]) -> None:
    check('neos://test@127.0.0.1:1?' + '&'.join('%s=%s' % option for option in options))


@pytest.mark.parametrize('key', KEYS)
def test_known_bad_values_of_each_option(key: str) -> None:
    for value in VALUES:
        check('neo://test@127.0.0.1:1?%s=%s' % (key, value))
