"""A generated site for tools/bench: its objects, their oids, and the objects that each page loads.

It follows these numbers, which were measured with twelve pages of a small Plone site:

- The site has 14,000 objects, with a median size of 260 bytes.  They compress to 56 %.
- Two pages in three load 280 to 410 objects, the others about 2000.  About 210 are the same for
  most pages, and 10 to 40 belong to one document.
- The long pages share 194 mappings of 8 lists each.  One object refers to all the mappings, and
  each list to one of 60 objects that are loaded already.  The 8 lists have consecutive oids.
- Half of the other loaded objects are smaller than 330 bytes, a tenth are larger than 1.5 kB, and
  the largest has 19 kB.  A third of them refer to nothing, half to 2 objects at most, one to 189.
- 85 % of the loads are of an object that one of the 50 objects loaded just before refers to.
- A short page loads a third of what its objects refer to.  The rest has 700 bytes on average.
- In a short page, 21 % of the loads are of the next oid, and half are within 16 of the previous
  one.  The page touches 70 to 110 blocks of 16 oids, and 30 to 60 blocks of 64.
"""
from random import Random

OBJECTS = 14_000
SOFTWARE = 8000         # oids below those of the documents
PAGES = 60              # each shows a document of its own; every third page is long
COMMON, OWN = 210, 20   # objects that all pages load, and that only one does
FRAGMENTS, FRAGMENT, SHOWN = 24, 12, 8      # optional parts of pages, their objects, parts per page
LISTS, MAPPINGS, SHARED = 8, 194, 60
RECENT = 50
FOLLOWS = 0.72          # share of the loads, but for those of mappings and lists
NEARNESS = 0.25         # chance that the last object that has a reference left is followed
AREAS, AREA = 18, 64    # oid ranges that hold the shared objects, and their width
NEXT, NEAR = 0.22, 0.3  # chances that a load continues with the next free oid, or with one nearby
# Values at equal steps from the least to the largest.
SIZES = (32, 33, 77, 100, 118, 131, 147, 196, 213, 292, 322, 350, 374, 403, 438, 571, 711, 1116,
         1549, 2123, 3000)
REFERENCES = 0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 3, 4, 4, 5, 7, 10, 38
LEFT_SIZES = 32, 32, 92, 115, 141, 352, 1021, 1180, 1312, 1504, 2500
OTHER_SIZES = 25, 51, 108, 124, 201, 258, 326, 388, 396, 790, 1500      # of unrelated objects
LARGEST = 189, 18_900   # references, bytes
LIST_SIZE, MAPPING_SIZE = 124, 411


class Made:
    """An object of `size` bytes.  `references` are object numbers; None is
    never loaded.  `oid` counts from the first oid of the site."""

    def __init__(self, size: int, references: int) -> None:
        self.size, self.oid = size, -1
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
    """`pages` are lists of indexes into `objects`, in the order in which they are loaded."""

    def __init__(self, seed: int = 1) -> None:
        random = self._random = Random(seed)
        self.objects: list[Made] = []
        self._taken: set[int] = set()
        self._areas = random.sample(range(2000, SOFTWARE - AREA, AREA), AREAS)
        common = self._grow([], COMMON)
        largest = self.objects[common[-1]]
        largest.size, references = LARGEST[1], LARGEST[0]
        largest.references += [None] * (references - len(largest.references))
        lists = self._lists(common)
        fragments = [(position, self._grow(common[:position], FRAGMENT))
                     for position in random.sample(range(RECENT, COMMON), FRAGMENTS)]
        self._scatter(common + [number for _, fragment in fragments for number in fragment])
        self.pages = []
        for page in range(PAGES):
            parts = dict(random.sample(fragments, SHOWN))
            parts[RECENT - 1] = self._document(page)
            if page % 3 == 2:
                parts[COMMON] = lists
            self.pages.append([number for position, shared in enumerate(common, 1)
                               for number in (shared, *parts.get(position, ()))])
        self._fill()

    # -- references ---------------------------------------------------------------------------
    def _make(self, size: int, references: int) -> int:
        self.objects.append(Made(size, references))
        return len(self.objects) - 1

    def _unrelated(self) -> int:
        return self._make(at(OTHER_SIZES, self._random.random()), 0)

    def _grow(self, before: list[int], size: int) -> list[int]:
        """Return this many new objects, which a page loads after those in `before`."""
        page, random = list(before), self._random
        for _ in range(size):
            part = random.random()          # what is larger refers to more
            number = self._make(at(SIZES, part), at(REFERENCES, part))
            if page:
                self.objects[self._parent(page)].refer(random, number)
            page.append(number)
        return page[len(before):]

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
        top = self._place(found[0], 0)
        for i in range(MAPPINGS):
            found.append(self._make(MAPPING_SIZE, 0))
            mapping = self._place(found[-1], 1 + i)
            top.references.append(found[-1])
            for j in range(LISTS):
                found.append(self._make(LIST_SIZE, 0))
                mapping.references.append(found[-1])
                self._place(found[-1], 1 + MAPPINGS + (MAPPINGS - 1 - i) * LISTS + j
                            ).references.append(self._random.choice(shared))
        return found

    # -- oids ---------------------------------------------------------------------------------
    def _place(self, number: int, oid: int) -> Made:
        """Give an object the first free oid from this one on."""
        while oid in self._taken:
            oid += 1
        self._taken.add(oid)
        self.objects[number].oid = oid
        return self.objects[number]

    def _scatter(self, numbers: list[int]) -> None:
        random, oid = self._random, self._areas[0]
        for number in numbers:
            step = random.random()
            if step > NEXT + NEAR:
                oid = random.choice(self._areas) + random.randrange(AREA)
            elif step > NEXT:
                oid += random.randint(-12, 8)
            oid = self._place(number, oid).oid

    def _document(self, page: int) -> list[int]:
        first = SOFTWARE + page * (OBJECTS - SOFTWARE) // PAGES
        numbers = self._grow([], OWN)
        for number in numbers:
            self._place(number, first + self._random.randrange(3 * OWN))
        return numbers

    def _fill(self) -> None:
        """Add the objects that no page loads."""
        for made in list(self.objects):
            for i, other in enumerate(made.references):
                if other is None:
                    number = self._make(at(LEFT_SIZES, self._random.random()), 0)
                    made.references[i] = number
                    self._place(number, made.oid)
        for oid in range(OBJECTS):
            if oid not in self._taken:
                self._place(self._unrelated(), oid)


def text(random: Random, size: int) -> str:
    """Return text that compresses to a little more than half."""
    size = max(0, size)
    return random.randbytes(size // 2 + 1).hex()[:size]
