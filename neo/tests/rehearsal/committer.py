"""An application that is configured only by its environment.  It reads all that it has ever
committed, then adds to that until it is killed."""
import time

import ZODB.config
from BTrees.IOBTree import IOBTree
from persistent.list import PersistentList

CONFIGURATION = '''
%import neo.client
<zodb>
    <NEOStorageFromEnvironment/>
</zodb>'''
PAUSE = .1


def main() -> None:
    db = ZODB.config.databaseFromString(CONFIGURATION)
    with db.transaction() as connection:
        items = connection.root().setdefault('items', IOBTree())
        count = len(items)
        assert [list(item) for item in items.values()] == [[number] for number in range(count)]
    print('found', count, flush=True)
    while True:
        # Without a retry: a commit that fails ends the process, and so the test.
        with db.transaction() as connection:
            connection.root()['items'][count] = PersistentList([count])
        count += 1
        print('committed %d at %.3f' % (count, time.time()), flush=True)
        time.sleep(PAUSE)


if __name__ == '__main__':
    main()
