"""Environment variables (docs/design/configuration.md)."""
import os

QUOTES = '"', "'"


def value_of(name: str) -> str:
    """Return the value without surrounding whitespace.  It is empty if the variable is not set."""
    return os.environ.get(name, '').strip()


def is_quoted(text: str) -> bool:
    """Return whether one pair of quotes encloses the text.  `docker run --env-file` keeps them."""
    quote = text[:1]
    return quote in QUOTES and text.find(quote, 1) == len(text) - 1


def check_unquoted(text: str) -> None:
    """Raise ValueError if a variable has quotes.  The message shows no value but an existing path.
    """
    if not is_quoted(text):
        return
    if os.path.lexists(text):
        # Without its quotes, the variable would lead to an empty site or backup.
        raise ValueError('the value has quotes, and %s exists with those quotes in its name. To'
                         ' keep using it, give that full path' % os.path.abspath(text))
    raise ValueError('the value has quotes, which an env file passes on: remove them')


def check_secret_file(path: str) -> None:
    """Raise ValueError if there is no such file.  The path is not shown: it may be the secret."""
    try:
        os.stat(path)
    except OSError as error:
        raise ValueError('cannot open the file: %s. Give the path of the file, not the secret'
                         % error.strerror) from None
