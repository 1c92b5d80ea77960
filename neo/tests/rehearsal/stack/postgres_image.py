"""A substitute for PostgreSQL's official image, with Debian's server."""
from pathlib import Path

from ..docker.engine import Engine

NAME = 'docker.io/library/postgres:17'
PACKAGES = 'postgresql-17 gosu'
ENTRY_SCRIPT = '''#!/bin/bash -e
[ "$1" = postgres ] || exec "$@"
if [ $UID = 0 ]; then
    install -d -o postgres -m 700 $PGDATA /run/postgresql
    exec gosu postgres "$0" "$@"
fi
if [ ! -e $PGDATA/PG_VERSION ]; then
    initdb --encoding UTF8 --username $POSTGRES_USER --pwfile <(echo $POSTGRES_PASSWORD)
    echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf
    echo "CREATE DATABASE $POSTGRES_DB" | postgres --single postgres
fi
exec postgres -c listen_addresses=0.0.0.0
'''
SETTINGS = '''
ENV PGDATA=/var/lib/postgresql/data PATH=$PATH:/usr/lib/postgresql/17/bin
STOPSIGNAL SIGINT
ENTRYPOINT ["/usr/local/bin/docker-entrypoint.sh"]
CMD ["postgres"]
'''


def provide(node: Engine, system: Path) -> None:
    lab = node.lab
    lab.substitute(NAME + " is a debootstrap tree with Debian's server")
    packages = lab.with_packages(PACKAGES, system)
    source = lab.machine('image', [packages], online=True, system=system)
    source.write('/usr/local/bin/docker-entrypoint.sh', ENTRY_SCRIPT, 0o755)
    node.import_image(NAME, source.path('/'), SETTINGS)
    lab.machines.pop('image').destroy()
