"""botocore's descriptions of AWS, without the parts that only take memory: 9 MB a process."""
import gzip
import json
import os
from typing import Any

# S3, and those that provide credentials.
SERVICES = {'s3', 'sts', 'oidc', 'portal.sso', 'signin'}


class LeanFiles:
    """Takes the place of botocore's JSONFileLoader."""

    def __init__(self, original: Any) -> None:
        self._original = original

    def exists(self, path: str) -> bool:
        return bool(self._original.exists(path))

    def load_file(self, path: str) -> Any:
        if os.path.isfile(path + '.json'):
            with open(path + '.json', 'rb') as file:
                text = file.read()
        elif os.path.isfile(path + '.json.gz'):
            with gzip.open(path + '.json.gz') as compressed:
                text = compressed.read()
        else:
            return self._original.load_file(path)
        return json.loads(text, object_hook=_lean)


def _lean(fields: dict[str, Any]) -> dict[str, Any]:
    if isinstance(fields.get('documentation'), str):
        fields['documentation'] = ''
    if 'partition' in fields and 'services' in fields:
        fields['services'] = {name: service for name, service in fields['services'].items()
                              if name in SERVICES}
    return fields
