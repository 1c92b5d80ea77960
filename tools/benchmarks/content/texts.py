"""Text that compresses and is indexed like prose: its word frequencies follow Zipf's law."""
from itertools import accumulate
from random import Random
from typing import Any

VOCABULARY = 5000           # words


class Texts:

    def __init__(self, seed: str) -> None:
        spelling = Random(0)
        self._words = [''.join(spelling.choices('abcdefghiklmnoprstu', k=7))
                       for _ in range(VOCABULARY)]
        self._weights = list(accumulate(1 / rank for rank in range(1, VOCABULARY + 1)))
        self.random = Random(seed)

    def words(self, count: int) -> str:
        """Return a text with eight bytes per word."""
        return ' '.join(self.random.choices(self._words, cum_weights=self._weights, k=count))


def document(texts: Texts, paragraphs: int = 5) -> dict[str, Any]:
    """Return new values for the fields of a document."""
    body = ''.join('<p>%s</p>' % texts.words(80) for _ in range(paragraphs))
    return {'title': texts.words(4), 'description': texts.words(15),
            'subjects': texts.words(3).split(), 'text': {'data': body, 'content-type': 'text/html'}}
