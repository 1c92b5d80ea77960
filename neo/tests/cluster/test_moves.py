"""What a new table changes, in words."""
import pytest

from neo.cluster.balancing.change_text import changes_text, moves_text

from .test_balance import table


@pytest.mark.parametrize('before, after, text', [
    (['S1 UU'], ['S1 UU'], ''),
    (['S1 UUUU', 'S2 UUUU'], ['S1 UUFF', 'S2 UUUU', 'S3 ..OO'],
     'S1: 2 partitions to hand over to S3; S3: 2 partitions to replicate from S1 and S2'),
    (['S1 FF', 'S2 OO'], ['S1 .F', 'S2 UO'], 'S1: 1 partition to remove'),
    (['S1 UU', 'S2 UU'], ['S1 UU', 'S2 OU'], 'S2: 1 partition to replicate from S1'),
    (['S1 UUU', 'S2 UUU', 'S3 ...'], ['S1 U.U', 'S2 UUU', 'S3 O..'],
     'S1: 1 partition to remove; S3: 1 partition to replicate from S1 and S2'),
    (['S1 FF', 'S2 OO'], ['S1 UU', 'S2 ..'], 'S1: 2 partitions to keep after all; S2: 2 partitions'
     ' to remove'),
    (['S1 UUU', 'S2 UUU'], ['S1 CCU', 'S2 UUU'], 'S1: 2 partitions to replicate again because the'
     ' copy is corrupt')])
def test_moves(before, after, text):
    assert moves_text(table(*before), table(*after)) == text


def test_of_one_storage():
    before, after = table('S1 UUU', 'S2 ...'), table('S1 FUU', 'S2 O..')
    assert changes_text('S2', before, after) == '1 partition to replicate from S1'
    assert changes_text('S3', before, after) == ''
