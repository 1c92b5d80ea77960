"""A short range of one partition whose copies differ, compared entry by entry."""
from collections.abc import Callable, Collection

from ....cluster.ids import tid_text
from ....cluster.nodes.node import Peer
from ....protocol.checksum import checksum
from ....protocol.limits import FOUND_AT_ONCE
from ....protocol.packets import Digest, FindRecords, ListEntries
from ....protocol.types import RecordPosition
from .requests import Answers, Requests
from .verdict import Origins, verdict

Place = tuple[int, int | None]      # tid and oid of a record; no oid: of metadata
UNKNOWN = b''                       # the digest of a corrupt entry


class Entries:
    """`answers` are the digests of the range of `packet`.  Metadata up to `pruned` that a copy
    lacks is ignored on all copies, unless one of `storages` has a record of that transaction."""

    def __init__(self, requests: Requests, peers: dict[str, Peer], packet: ListEntries,
                 answers: dict[str, Digest.Answer], pruned: Callable[[], int],
                 storages: Collection[Peer]) -> None:
        self._requests, self._peers, self._packet = requests, peers, packet
        self._answers, self._pruned, self._storages = answers, pruned, storages
        self._found: dict[str, dict[Place, bytes]] = {}
        self._doubtful: list[int] = []      # tids whose records are still to be looked for

    def ask(self, done: Callable[['Entries'], None]) -> None:
        """Request the entries of the intact copies, of which there must be one."""
        self._done = done
        self._requests.ask({self._peers[id]: self._packet for id, answer in self._answers.items()
                            if not answer.broken}, self._listed)

    def _listed(self, answers: Answers) -> None:
        found = self._found = {id: {(tid, oid): digest for tid, oid, digest in answer.entries}
                               for id, answer in answers.items()}
        if self._packet.metadata:
            # An answer with corrupt metadata ends with it, and has nothing else.
            found.update({id: {(answer.next.tid - 1, None): UNKNOWN}
                          for id, answer in self._answers.items()
                          if answer.broken and answer.count})
            pruned = self._pruned()
            self._doubtful = [place[0] for place in self._places() if place[0] <= pruned
                              and not all(place in digests for digests in found.values())]
        self._find_records()

    def _places(self) -> list[Place]:
        return sorted({place for digests in self._found.values() for place in digests},
                      key=lambda place: RecordPosition(*place).place)

    def _find_records(self) -> None:
        tids, self._doubtful = self._doubtful[:FOUND_AT_ONCE], self._doubtful[FOUND_AT_ONCE:]
        if not tids:
            self._done(self)
            return

        def ignore_emptied(answers: Answers) -> None:
            for tid in set(tids).difference(*[answer.tids for answer in answers.values()]):
                for entries in self._found.values():
                    entries.pop((tid, None), None)
            self._find_records()
        self._requests.ask(dict.fromkeys(self._storages, FindRecords(tuple(tids))), ignore_emptied)

    def digests(self) -> dict[str, Digest.Answer]:
        """Return the digests of the range without the ignored metadata."""
        return self._answers | {
            id: Digest.Answer(checksum(b''.join(digests.values())), len(digests), False,
                              self._packet.stop)
            for id, digests in self._found.items() if UNKNOWN not in digests.values()}

    def differences(self) -> str:
        """Describe how the copies differ in this range, so that the operator can choose one."""
        found, places = self._found, self._places()
        texts = []
        for id, entries in found.items():
            if missing := [place for place in places if place not in entries]:
                texts.append('%s lacks %s' % (id, _places_text(missing)))
        if unequal := [place for place in places
                       if len({digests[place] for digests in found.values()
                               if place in digests}) > 1]:
            texts.append('the contents of %s differ' % _places_text(unequal))
        return '; '.join(texts)

    def outvoted(self, origins: Origins) -> dict[str, list[Place]]:
        """Return, by storage, the entries that most independent copies agree on and it does not
        have.  An entry that most copies lack is not among them: it may be the last of its kind."""
        places: dict[str, list[Place]] = {}
        for place in self._places():
            answers = {id: Digest.Answer(digests.get(place, UNKNOWN), int(place in digests), False,
                                         self._packet.stop) for id, digests in self._found.items()}
            wrong = verdict(answers, None, origins, (place[0], place[0]))
            if wrong and all(answer.count for id, answer in answers.items() if id not in wrong):
                for id in sorted(wrong):
                    places.setdefault(id, []).append(place)
        return places


def _places_text(places: list[Place]) -> str:
    tid, oid = places[0]
    first = 'the metadata' if oid is None else 'object %#x' % oid
    return '%s of transaction %s%s' % (first, tid_text(tid),
                                       ', and %d more' % (len(places) - 1) * (len(places) > 1))
