"""What an order of the operator leaves in the log of a storage."""
from neo.protocol.packets import ClusterStateChanged, Digest, Leave, Shrink
from neo.protocol.types import MAX_TID, ClusterState, Cut, RecordPosition

from .filled import cells
from .script import HISTORY, Script


def said(script, change):
    """The lines that come of it."""
    before = len(script.logged)
    change()
    return script.logged[before:]


def test_it_is_added_and_gets_rows():
    script = Script()
    master = script.join()
    script.recover(master, cells=cells(1, 1, '....'), added=False)
    assert 'waiting to be added to the cluster: neoctl add S1' in script.logged
    assert said(script, lambda: script.write_table(master, cells(1, 2, '....'))) == [
        'S1 was added to the cluster']
    assert said(script, lambda: script.write_table(master, cells(1, 3, 'OO..'))) == [
        'the partition table has changed: 2 partitions to replicate from S2']
    assert not said(script, lambda: script.write_table(master, cells(1, 4, 'UO..')))
    assert said(script, lambda: script.write_table(master, cells(1, 5, 'UU..'))) == [
        'all partitions are up to date']


def test_rows_go_elsewhere():
    script = Script()
    master = script.join()
    script.recover(master, cells=cells(1, 1, 'UUUU'))
    assert said(script, lambda: script.write_table(master, cells(1, 2, 'U..U'))) == [
        'removing partitions 1-2, which moved to other storages']


def test_it_leaves_and_stays_after_all():
    script = Script()
    master = script.join()
    script.recover(master, cells=cells(1, 1, 'UUUU'))
    leaving = cells(1, 2, 'UUUU')._replace(leaving=('S1',))
    assert said(script, lambda: script.write_table(master, leaving)) == [
        'S1 is moving its partitions to other storages']
    assert said(script, lambda: script.write_table(master, cells(1, 3, 'UUUU'))) == [
        'S1 keeps its partitions']


def test_a_start_is_forced():
    script = Script()
    master = script.join()
    script.recover(master, cells=cells(1, 1, 'UUUU'))
    after = cells(1, 2, 'UUUU')._replace(
        cuts=(Cut(HISTORY, b'n' * 16, MAX_TID, 0, (script.node.identity,)),))
    assert said(script, lambda: script.write_table(master, after)) == [
        'the start of the cluster was forced, without the nodes that were missing']


def test_its_rows_are_compared():
    script = Script()
    master = script.serve()
    start, stop = RecordPosition(0, None), RecordPosition(9, None)

    def compare():
        for row in 0, 1:
            for metadata in True, False:
                master.ask(Digest(row, metadata, start, stop))
    assert said(script, compare) == ['the primary is comparing partitions with other copies']
    assert said(script, lambda: script.fire('compared')) == ['compared with other copies:'
                                                             ' partitions 0-1']


def test_its_database_shrinks():
    script = Script()
    master = script.serve()
    assert said(script, lambda: master.ask(Shrink())) == [
        'the database has no space to release']


def test_it_is_told_to_end():
    for packet, line in [(Leave('it was killed by the operator'), 'it was killed by the operator'),
                         (ClusterStateChanged(ClusterState.STOPPING, ''), 'stopped')]:
        script = Script()
        master = script.serve()
        master.say(packet)
        assert script.exit == (0, line)
