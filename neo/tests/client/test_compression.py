import zlib
from random import Random

import pytest

from ...client.encoding import compression
from ...client.exception import BrokenData
from ...cluster.records import zstd
from ...protocol.limits import COMPRESS_ABOVE
from ...protocol.types import Encoding

TEXT = b'All work and no play. ' * 100


@pytest.mark.parametrize('setting, parsed', [
    (False, (Encoding.PLAIN, 0)), (None, (Encoding.PLAIN, 0)), ('no', (Encoding.PLAIN, 0)),
    ('', (Encoding.PLAIN, 0)), (True, (Encoding.ZLIB, 6)), ('yes', (Encoding.ZLIB, 6)),
    ('zlib', (Encoding.ZLIB, 6)), ('ZLIB=9', (Encoding.ZLIB, 9))])
def test_settings(setting, parsed):
    assert compression.parse(setting) == parsed


@pytest.mark.parametrize('setting', ['gzip', 'zlib=', 'zlib=0', 'zlib=10', 'zlib=fast', 'zstd=99'])
def test_bad_settings(setting):
    with pytest.raises(ValueError):
        compression.parse(setting)


@pytest.mark.parametrize('setting', ['zlib', 'zlib=1', 'zstd', 'zstd=5'])
def test_there_and_back(setting):
    kind, data = compression.compressor(setting)(TEXT)
    assert kind != Encoding.PLAIN and len(data) < len(TEXT)
    assert compression.decompress(kind, data) == TEXT


def test_what_does_not_pay_is_left_alone():
    compress = compression.compressor(True)
    small = bytes(COMPRESS_ABOVE)
    assert compress(small) == (Encoding.PLAIN, small)
    noise = Random(1).randbytes(2000)
    assert compress(noise) == (Encoding.PLAIN, noise)
    assert compression.compressor(False)(TEXT) == (Encoding.PLAIN, TEXT)


@pytest.mark.parametrize('kind', [Encoding.ZLIB, 77])
def test_broken_data(kind):
    with pytest.raises(BrokenData):
        compression.decompress(kind, b'no compressed data')


@pytest.mark.parametrize('kind', [Encoding.ZLIB, Encoding.ZSTD])
@pytest.mark.long
def test_few_bytes_do_not_become_gigabytes(kind):
    blocks = compression.MAX_OBJECT // (1 << 20) + 2
    if kind == Encoding.ZLIB:
        packer = zlib.compressobj(1)
        data = b''.join([packer.compress(bytes(1 << 20)) for _ in range(blocks)]) + packer.flush()
    else:
        data = zstd.compress(bytes(blocks << 20), 1)
    assert len(data) < 2 << 20
    with pytest.raises(BrokenData, match='cannot be decompressed'):
        compression.decompress(kind, data)
