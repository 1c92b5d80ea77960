"""The layout of the editors' site, and the comparison of its content with what they were told."""
from hashlib import sha256
from typing import Any

EDITORS = 12
OWN_FOLDERS = 'drafts', 'archive'       # of each editor
PUBLIC_PAGES = ['docs/d%d' % number for number in range(20)]
RENAMED_FOLDER = 'section'
RENAMED_ITEMS = 30
BATCH = 20                              # documents per transaction of the import

Item = dict[str, str]                   # a title, a workflow state, and the digest of a body
Content = dict[str, Item]               # by path


def home_of(editor: int) -> str:
    return 'editor%d' % editor


def item(title: str, state: str, body: bytes) -> Item:
    return {'title': title, 'state': state, 'body': sha256(body).hexdigest()[:16]}


def document_item(fields: dict[str, Any], state: str = 'private') -> Item:
    return item(fields['title'], state, fields['text']['data'].encode())


def differences(expected: dict[str, Any], found: dict[str, Any]) -> list[str]:
    return ['%s: expected %s, found %s' % (path, expected.get(path), found.get(path))
            for path in sorted(expected.keys() | found.keys())
            if expected.get(path) != found.get(path)]
