"""A made-up site for tools/bench: which objects twelve cold pages load, and in which order.

It follows these numbers, which were measured with pages of a small Plone site:

- Eight pages load 280 to 410 objects, four load 1960 to 2150.  About 210 are the same for all.
- The long pages share 194 mappings of 8 lists each.  One object refers to all the mappings, and
  each list to one of 60 objects that are loaded already.
- Half of the other objects are smaller than 330 bytes, a tenth are larger than 1.5 kB, the largest
  one has 19 kB.  A third of them refer to nothing, half to 2 objects at most, one to 189.
- 85 % of the loads are of an object that one of the 50 objects loaded just before refers to.
- A short page loads a third of what its objects refer to, a long one three quarters.  What is left
  has 700 bytes on average.
"""
from random import Random

SHORT = 280, 280, 300, 320, 340, 350, 380, 410
LONG = 1960, 1970, 2070, 2150
COMMON = 210
LISTS, MAPPINGS, SHARED = 8, 194, 60
RECENT = 50
FOLLOWS = 0.72          # share of the loads, but for those of mappings and lists
NEARNESS = 0.25         # chance that the last object that has a reference left is followed
# Values at equal steps from the least to the largest.
SIZES = (32, 33, 77, 100, 118, 131, 147, 196, 213, 292, 322, 350, 374, 403, 438, 571, 711, 1116,
         1549, 2123, 3000)
REFERENCES = 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 3, 4, 4, 5, 7, 10, 38
LEFT_SIZES = 32, 32, 92, 115, 141, 352, 1021, 1180, 1312, 1504, 2500
LARGEST = 189, 18_900   # references, bytes
LIST_SIZE, MAPPING_SIZE = 124, 411


class Made:
    """An object of `size` bytes.  `references` are object numbers; None is never loaded."""

    def __init__(self, size: int, references: int) -> None:
        self.size = size
        self.references: list[int | None] = [None] * references

    def refer(self, random: Random, number: int) -> None:
        free = [i for i, other in enumerate(self.references) if other is None]
        if free:
            self.references[random.choice(free)] = number
        else:
            self.references.append(number)


def at(values: tuple[int, ...], part: float) -> int:
    """Interpolate the value at this fraction of the range."""
    step, rest = divmod(part * (len(values) - 1), 1)
    first = values[int(step)]
    return round(first + rest * (values[min(int(step) + 1, len(values) - 1)] - first))


class Site:
    """`objects` are those of all pages, the first of which is the root; `pages` are lists of their
    numbers, in the order in which they are loaded."""

    def __init__(self, seed: int = 1) -> None:
        self._random = Random(seed)
        self.objects: list[Made] = []
        common = self._grow([], COMMON)
        largest = self.objects[common[-1]]
        largest.size, references = LARGEST[1], LARGEST[0]
        largest.references += [None] * (references - len(largest.references))
        lists = self._lists(common)
        self.pages = [self._grow(common, count) for count in SHORT]
        self.pages += [self._grow(common + lists, count) for count in LONG]
        for made in list(self.objects):
            for i, other in enumerate(made.references):
                if other is None:
                    made.references[i] = self._make(
                        at(LEFT_SIZES, self._random.random()), 0)

    def _make(self, size: int, references: int) -> int:
        self.objects.append(Made(size, references))
        return len(self.objects) - 1

    def _grow(self, page: list[int], count: int) -> list[int]:
        """Extend `page` with new objects, up to this many."""
        page, random = list(page), self._random
        while len(page) < count:
            part = random.random()          # what is larger refers to more
            number = self._make(at(SIZES, part), at(REFERENCES, part))
            if page:
                self.objects[self._parent(page)].refer(random, number)
            page.append(number)
        return page

    def _parent(self, page: list[int]) -> int:
        """Choose the object of the page that refers to the next one."""
        random = self._random
        near = random.random() < FOLLOWS
        some = page[:-RECENT - 1:-1] if near else page[:-RECENT]
        free = [number for number in some if None in self.objects[number].references]
        if not free:
            return some[0] if some else page[-1]
        if not near:
            return random.choice(free)
        return next((number for number in free if random.random() < NEARNESS), free[0])

    def _lists(self, common: list[int]) -> list[int]:
        """Build the objects that the long pages share."""
        shared = common[:SHARED]
        found = [self._make(at(SIZES, 1), 0)]
        self.objects[common[-1]].refer(self._random, found[0])
        top = self.objects[found[0]]
        for _ in range(MAPPINGS):
            found.append(self._make(MAPPING_SIZE, 0))
            mapping = self.objects[found[-1]]
            top.references.append(found[-1])
            for _ in range(LISTS):
                found.append(self._make(LIST_SIZE, 0))
                mapping.references.append(found[-1])
                self.objects[found[-1]].references.append(self._random.choice(shared))
        return found


def text(random: Random, size: int) -> str:
    """Return incompressible data."""
    size = max(0, size)
    return random.randbytes(size // 2 + 1).hex()[:size]

