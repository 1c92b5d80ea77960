"""Messages that say what keeps the cluster from starting."""
from collections.abc import Iterable, Set
from typing import Any

from ...cluster.ids import node_order, tid_text
from ..members import Members
from ..tables import Tables
from . import in_doubt

SHOWN = 3                       # missing items that a message names


def absent_text(members: Members, tables: Tables, ids: Set[str]) -> str:
    needed, number, others = tables.lacking(ids)
    words = [members.describe(id) for id in needed]
    if others:
        some = ', '.join(map(members.describe, others))
        words.append(some if number == len(others) else '%d of %s' % (number, some))
    return 'waiting for ' + ', '.join(words) + read_only_cause(members, [*needed, *others])


def read_only_cause(members: Members, ids: Iterable[str]) -> str:
    """Return the end of a message that waits for these storages, or an empty string."""
    read_only = [id for id in ids if members.has_read_only_server(id)]
    if not read_only:
        return ''
    return ', because the database server is read-only for ' + ', '.join(read_only)


def unsound(members: Members, states: dict[str, Any], partitions: int) -> str | None:
    """Describe a storage that reports partitions beyond the table, or return None."""
    for id, state in states.items():
        if not in_doubt.is_sound(state, partitions):
            return ('waiting for %s with its own database: the current one has partitions that the'
                    ' partition table does not have' % members.describe(id))
    return None


def waiting_for(members: Members, tables: Tables, states: dict[str, Any]) -> str | None:
    """Describe what keeps the cluster from starting with these storages, or return None."""
    if text := unsound(members, states, tables.newest.partitions):
        return text
    for id, state in states.items():
        if state.history is not None and not tables.has_had(state.history):
            return 'waiting for %s with its own database: the current one is on another timeline' \
                % members.describe(id)
    for ttid, said in in_doubt.contradictions(states):
        return 'transaction %s has conflicting tids (%s): see docs/troubleshooting.md' % (
            tid_text(ttid), ', '.join('%s says %s' % (members.describe(id), tid_text(locked.tid))
                                      for id, locked in said.items()))
    return None


def missing_text(members: Members, missing: list[in_doubt.Missing]) -> str:
    """Describe the transactions that no connected copy has, and which storages know of them."""
    describe = members.describe
    if not all(gap.knows for gap in missing):
        return _back_in_time_text(members, missing)
    texts = ['transaction %s in partition %d, known by %s (%s)' % (
        tid_text(gap.tid), gap.row, ', '.join(map(describe, gap.knows)),
        ', '.join('%s has the partition up to %s' % (describe(id), tid_text(tid))
                  for id, tid in gap.holders)) for gap in missing[:SHOWN]]
    if len(missing) > SHOWN:
        texts.append('and likewise in %d more partitions' % (len(missing) - SHOWN))
    return 'committed data is missing from every copy that is connected: ' + '; '.join(texts)


def _back_in_time_text(members: Members, missing: list[in_doubt.Missing]) -> str:
    """Name the storages that lack commits which only the masters remember."""
    ids = sorted({id for gap in missing for id, _ in gap.holders}, key=node_order)
    names = ', '.join(map(members.describe, ids[:SHOWN]))
    if len(ids) > SHOWN:
        names += ' and %d more' % (len(ids) - SHOWN)
    return ('a database went back in time: %s %s acknowledged transactions up to %s. Restore the'
            ' newest database, or see what is lost with `neoctl start --force -n`' % (
                names, 'lacks' if len(ids) == 1 else 'lack',
                tid_text(max(gap.tid for gap in missing))))
