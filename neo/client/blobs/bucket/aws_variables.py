"""The variables `AWS_*`, as platforms deliver them (docs/design/configuration.md)."""
import os

from ....variables import cleaned, is_quoted

# A store that has read the same env file expects the quotes.
MAY_HAVE_QUOTES = 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'
# To botocore, an empty value means that it reads no such file.
MAY_BE_EMPTY = 'AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE'


def _variables() -> list[tuple[str, str]]:
    return sorted(item for item in os.environ.copy().items() if item[0].startswith('AWS_'))


def clean_variables() -> None:
    """Correct the values that botocore cannot use.  It reads `os.environ` in many places, and has
    no way to be given another environment."""
    for name, text in _variables():
        value = cleaned(text)
        if not value and name not in MAY_BE_EMPTY:
            os.environ.pop(name, None)
            continue
        if name in MAY_HAVE_QUOTES:
            value = text.strip()
        if value != text:
            os.environ[name] = value


def variables_note() -> str:
    """Return sentences for the end of a refusal, about what `clean_variables` has had to leave."""
    note = ''
    for name, text in _variables():
        if name in MAY_HAVE_QUOTES and is_quoted(text):
            note += '. %s has quotes, which count as part of the key: remove them' % name
        if '\n' in text or '\r' in text:
            note += '. %s has a line break in the middle: write it on one line' % name
    return note
