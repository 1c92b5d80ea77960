"""One object back into a site that runs."""
from contextlib import closing

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.utils import p64

from ..daemons import Cluster
from .media import on_both_media
from .sites import BLOB, Site, address, fails, succeeds


@on_both_media
def test_what_is_gone_comes_back_and_the_rest_stays(site: Site) -> None:
    with closing(ZODB.DB(site.cluster.client())) as db:
        with db.transaction() as connection:
            folder = connection.root()['folder'] = PersistentMapping()
            shared = connection.root()['shared'] = PersistentMapping(value='old')
            folder['page'] = PersistentMapping(image=Blob(b'pixels'), shared=shared, up=folder)
        oid, then = '0x' + folder._p_oid.hex(), '0x' + db.lastTransaction().hex()
        with db.transaction() as connection:
            del connection.root()['folder']['page']
            connection.root()['shared']['value'] = 'new'
        site.back_up()
        db.pack()
        last = db.lastTransaction()
        restore = '--restore', site.folder, '--at', then, '-y', '--object'
        said = succeeds(*restore, oid, *address(site.cluster), '-n')
        assert 'ZODB.blob.Blob  recreated' in said and '3 objects would be restored' in said
        assert 'no object 0x99' in fails(*restore, '0x99', *address(site.cluster))
        with Cluster() as other:
            assert 'a different database' in fails(*restore, oid, *address(other))
        assert site.cluster.client().lastTransaction() == last
        assert '3 objects restored' in succeeds(*restore, oid, *address(site.cluster))
        with db.transaction() as connection:
            page = connection.root()['folder']['page']
            with page['image'].open() as file:
                assert (file.read(), page['shared']['value']) == (b'pixels', 'new')


def test_an_object_of_a_transaction_that_was_truncated(site: Site) -> None:
    kept = site.commit({0: b'root'})
    removed = site.commit({}, {1: b'blob'})
    site.back_up()
    site.truncate(kept)
    succeeds('--restore', site.folder, *address(site.cluster), '-y', '--object', '0x1',
             '--at', hex(removed))
    assert site.cluster.client().load(p64(1))[0] == BLOB
