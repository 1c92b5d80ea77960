"""An application that outlives its cluster, and prints the error of each request."""
import os
import time

import ZODB.config

CONFIGURATION = '''
%import neo.client
<NEOStorageFromEnvironment/>'''


def main() -> None:
    os.environ['NEO_WAIT_TIMEOUT'] = '10s'
    storage = ZODB.config.storageFromString(CONFIGURATION)
    print('connected', flush=True)
    while True:
        try:
            storage.ping()
        except Exception as error:
            print('failed:', error, flush=True)
        time.sleep(1)


if __name__ == '__main__':
    main()
