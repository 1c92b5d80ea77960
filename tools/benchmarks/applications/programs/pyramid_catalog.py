"""A Pyramid site whose edits all update the BTrees of one catalog."""
from random import Random
from typing import Any

from BTrees.IIBTree import IIBTree, IITreeSet
from BTrees.IOBTree import IOBTree
from BTrees.Length import Length
from persistent.mapping import PersistentMapping
from pyramid_zodbconn import get_connection

from .application import Application, compare_counts
from .publisher import edit, lost_edits
from .pyramid_server import PyramidServer

EDITORS = 8
DOCUMENTS = 100
WORDS = 40
WORDS_PER_DOCUMENT = 3
RECENT_CHANGES = 10


def reindex(root: Any, number: int, words: list[int]) -> None:
    document = root['documents'][number]
    for word in document['words']:
        root['by word'][word].remove(number)
    for word in words:
        root['by word'][word].add(number)
    document['words'] = words
    root['changes'].change(1)
    # Two edits that overlap choose the same key here, and cannot merge.
    recent = root['recent']
    recent[recent.maxKey() + 1] = number
    del recent[recent.minKey()]


class PyramidCatalog(Application):

    def fill(self, root: Any) -> None:
        root['documents'] = IOBTree()
        for number in range(DOCUMENTS):
            root['documents'][number] = PersistentMapping(words=[])
        root['by word'] = IOBTree({word: IITreeSet() for word in range(WORDS)})
        root['recent'] = IIBTree(dict.fromkeys(range(RECENT_CHANGES), 0))
        root['changes'] = Length()

    def prepare(self) -> None:
        self._server = PyramidServer(self.settings, self._view, threads=EDITORS)
        self.add_users('edit', EDITORS, self._request, pause=0.5)

    def _request(self, random: Random) -> None:
        words = random.sample(range(WORDS), WORDS_PER_DOCUMENT)
        self._server.post(document=random.randrange(DOCUMENTS), word=words)

    def _view(self, request: Any) -> None:
        root = get_connection(request).root()
        number = int(request.params['document'])
        words = [int(word) for word in request.params.getall('word')]
        reindex(root, number, words)
        edit(root['documents'][number], 'edit')

    def violation(self, root: Any, kind: str, successes: int) -> str:
        documents = root['documents']
        for word, indexed in root['by word'].items():
            expected = [number for number in documents if word in documents[number]['words']]
            if list(indexed) != expected:
                return 'the index of word %d differs from the documents' % word
        return (lost_edits(list(documents.values()), kind, successes)
                or compare_counts('changes', root['changes'](), successes))
