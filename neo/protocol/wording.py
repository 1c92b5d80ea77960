"""How a message names a setting of a node.

A message often crosses the network, so it cannot know whether its reader runs a neoserver, which
has only variables, or separate daemons, which usually have a file.  It therefore names both
(docs/design/configuration.md)."""


def variable(key: str) -> str:
    return 'NEO_' + key.upper().replace('-', '_')


def setting(key: str, value: str = '') -> str:
    """Return, for example: NEO_TLS=accept (`tls = accept` in a file)."""
    if value:
        return '%s=%s (`%s = %s` in a file)' % (variable(key), value, key, value)
    return several_settings(key)


def several_settings(*keys: str) -> str:
    """Return, for example: NEO_CERT and NEO_KEY (`cert` and `key` in a file)."""
    variables = [variable(key) for key in keys]
    quoted = ['`%s`' % key for key in keys]
    return '%s (%s in a file)' % (_enumerated(variables), _enumerated(quoted))


def _enumerated(names: list[str]) -> str:
    *others, last = names
    if not others:
        return last
    return '%s and %s' % (', '.join(others), last)


UPSTREAM = 'the settings ' + setting('upstream-*')
