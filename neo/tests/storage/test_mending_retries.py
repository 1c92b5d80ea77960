"""What can't be mended now is tried again, and not all the time."""
from neo.protocol.types import NO_PACK, Cell, CellState, Pack, Table

from .filled import put_in_force
from .script import PARTITIONS, TTID, Script, record
from .test_mending import Fragile


class Counting(Fragile):

    tries = 0

    def replace_records(self, *args):
        self.tries += 1
        super().replace_records(*args)


def test_what_can_not_be_removed_is_not_tried_all_the_time():
    """A pack had to leave it, and where it is nothing can be written."""
    engine = Counting()
    script = Script(engine)
    script.m = script.join()
    cells = tuple((Cell('S1', int(CellState.UP_TO_DATE)),) for _ in range(PARTITIONS))
    script.recover(script.m, cells=Table(1, 1, 0, cells, (), (), 0, NO_PACK))
    client = script.client()
    for tid in range(10, 14):
        script.commit(client, script.m, TTID + tid, tid, record(1, tid - 1 if tid > 10 else 0))
    engine.broken.add((11, 1))
    engine.stuck = True
    put_in_force(script, Table(1, 2, 0, cells, (), (), 12, Pack(12, 13, 0)))
    script.slices()
    for _ in range(100):
        script.wait(.1)
    assert engine.tries == 1
    engine.stuck = False
    for _ in range(100):
        script.wait(.5)
    assert [it.tid for it in engine.history(1, 99, 9)] == [13, 12]
