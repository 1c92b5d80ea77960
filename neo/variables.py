"""Environment variables as platforms deliver them (docs/design/configuration.md).

The health check uses this, so it imports next to nothing."""
import os

QUOTES = '"', "'"


def unquoted(text: str) -> str:
    """Strip whitespace, and the pair of quotes that `docker run --env-file` and Swarm keep."""
    text = text.strip()
    quote = text[:1]
    if quote in QUOTES and text.find(quote, 1) == len(text) - 1:
        return text[1:-1].strip()
    return text


def is_quoted(text: str) -> bool:
    return unquoted(text) != text.strip()


def cleaned(text: str) -> str:
    """Return the value that was meant.  A path with quotes that exists may have a site's data."""
    text = text.strip()
    if is_quoted(text) and os.path.lexists(text):
        return text
    return unquoted(text)


def value_of(name: str) -> str:
    """Return the cleaned value of this variable, which is empty if that is not set."""
    return cleaned(os.environ.get(name, ''))


def check_secret_file(path: str) -> None:
    """Raise ValueError if there is no such file.  The path is not shown: it may be the secret."""
    try:
        os.stat(path)
    except OSError as error:
        raise ValueError('cannot open the file: %s. Give the path of the file, not the secret'
                         % error.strerror) from None
