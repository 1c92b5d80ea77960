"""Gives botocore the variables `AWS_*`, and leaves the application's environment as it is
(docs/design/configuration.md)."""
import os
from collections.abc import Mapping
from functools import partial
from typing import Any

from ..errors import BucketRefused
from ..variables import check_unquoted, is_quoted, value_of

# A store that has read the same env file expects the quotes.
MAY_HAVE_QUOTES = 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'
# To botocore, an empty value means that it reads no such file.
MAY_BE_EMPTY = 'AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE'
# Only these are checked: the application may have others for its own purposes.
CHECKED = (*MAY_HAVE_QUOTES, *MAY_BE_EMPTY, 'AWS_SESSION_TOKEN', 'AWS_PROFILE',
           'AWS_DEFAULT_PROFILE', 'AWS_REGION', 'AWS_DEFAULT_REGION', 'AWS_ENDPOINT_URL',
           'AWS_ENDPOINT_URL_S3', 'AWS_CA_BUNDLE', 'AWS_USE_DUALSTACK_ENDPOINT')


def check_variables() -> None:
    """Raise BucketRefused for a value that botocore would misread."""
    for name in CHECKED:
        try:
            _check(name, value_of(name))
        except ValueError as error:
            raise BucketRefused('%s: %s' % (name, error)) from None


def _check(name: str, text: str) -> None:
    if '\n' in text or '\r' in text:
        raise ValueError('the value has a line break in the middle: write it on one line')
    if name not in MAY_HAVE_QUOTES:
        check_unquoted(text)


def quoted_keys_note() -> str:
    """Return sentences for the end of a store's refusal."""
    return ''.join(['. %s has quotes, which count as part of the key: remove them' % name
                    for name in MAY_HAVE_QUOTES if is_quoted(value_of(name))])


def endpoint_in(environment: Mapping[str, str]) -> str:
    """Return '' if only the AWS configuration knows it."""
    of_s3 = environment.get('AWS_ENDPOINT_URL_S3', '').strip()
    return of_s3 or environment.get('AWS_ENDPOINT_URL', '').strip()


def new_session(profile: str | None = None) -> Any:
    """Return a botocore session that ignores whitespace around values, and empty variables."""
    from botocore.configprovider import ConfigChainFactory
    from botocore.session import Session
    environment = {name: text.strip() for name, text in os.environ.copy().items()
                   if text.strip() or name in MAY_BE_EMPTY}
    session = Session(profile=profile)
    chains = ConfigChainFactory(session, environment)
    store = session.get_component('config_store')
    for name, (key, variables, default, convert) in Session.SESSION_VARIABLES.items():
        chain = chains.create_config_chain(name, variables, key, default, convert)
        store.set_config_provider(name, chain)
    session.lazy_register_component('credential_provider', partial(_resolver, session, environment))
    return session


def _resolver(session: Any, environment: Mapping[str, str]) -> Any:
    from botocore.credentials import EnvProvider, create_credential_resolver
    resolver = create_credential_resolver(session)
    for provider in resolver.providers:
        if isinstance(provider, EnvProvider):
            provider.environ = environment
    return resolver
