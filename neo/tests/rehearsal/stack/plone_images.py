"""Substitutes for the two images from which Cookieplone's projects build their backend.

They have the paths, the user, the variables and the health check of the official ones.
"""
import shutil
from pathlib import Path

from .. import plone
from ..docker.engine import Engine
from ..lab import Lab

BUILDER = 'docker.io/plone/server-builder:uv-3.13'
RUNTIME = 'docker.io/plone/server-prod-config:uv-3.13'
PACKAGES = 'python3-venv ca-certificates git gosu wget'
WHEELS = '/opt/wheels'
# One of Plone's parts asks for an alpha release, which makes an installer take the newest of these.
REQUIREMENTS = ['Plone==6.2.4', 'Zope[wsgi]', 'plone.app.layout<7a0']
CONTAINER_REQUIREMENTS = ['RelStorage', 'psycopg2-binary']
DOWNLOAD = '''
python3 -m venv /run/pip
/run/pip/bin/pip install --quiet --no-cache-dir uv
cp /run/pip/bin/uv /usr/local/bin/
mkdir -p /etc/uv {wheels}
cat > /run/requirements.in <<END
{requirements}
END
UV_HTTP_TIMEOUT=300 uv pip compile --quiet --no-cache /run/requirements.in \\
    ${{PIP_INDEX_URL:+--default-index "$PIP_INDEX_URL"}} -o {wheels}/requirements.txt
/run/pip/bin/pip wheel --quiet --no-cache-dir --no-deps -w {wheels} -r {wheels}/requirements.txt
printf 'no-index = true\\nfind-links = ["{wheels}"]\\n' > /etc/uv/uv.toml
'''.format(wheels=WHEELS, requirements='\n'.join(REQUIREMENTS + CONTAINER_REQUIREMENTS))
DOWNLOAD_MXDEV = '''
python3 -m venv /run/pip
/run/pip/bin/pip download --quiet --no-cache-dir -d %s mxdev
''' % WHEELS

# The entry script gives the variables their defaults, so a command that `exec` starts lacks them.
ENTRY_SCRIPT = '''#!/bin/bash -e
export CLIENT_HOME=/data/$HOSTNAME
export ZODB_CACHE_SIZE=${ZODB_CACHE_SIZE-50000}
export ZOPE_FORM_MEMORY_LIMIT=${ZOPE_FORM_MEMORY_LIMIT-4MB}
export SECURITY_POLICY_IMPLEMENTATION=${SECURITY_POLICY_IMPLEMENTATION-C}
install -d -o plone -g plone /data/{filestorage,blobstorage,cache} $CLIENT_HOME
[ $UID != 0 ] || as_plone='gosu plone'
file=zope.conf
if [ "${RELSTORAGE_DSN+set}" ]; then
    file=relstorage.conf
    export RELSTORAGE_NAME=${RELSTORAGE_NAME-storage}
    export RELSTORAGE_READ_ONLY=${RELSTORAGE_READ_ONLY-off}
    export RELSTORAGE_KEEP_HISTORY=${RELSTORAGE_KEEP_HISTORY-true}
    export RELSTORAGE_CREATE_SCHEMA=${RELSTORAGE_CREATE_SCHEMA-true}
    export RELSTORAGE_SHARED_BLOB_DIR=${RELSTORAGE_SHARED_BLOB_DIR-false}
    export RELSTORAGE_BLOB_CACHE_SIZE=${RELSTORAGE_BLOB_CACHE_SIZE-100mb}
elif [ "${ZEO_ADDRESS+set}" ]; then
    file=zeo.conf
fi
case $1 in
    start) exec $as_plone /app/bin/runwsgi -v etc/zope.ini config_file=$file;;
    create-site) exec $as_plone /app/bin/python scripts/create_site.py etc/$file;;
    console) exec $as_plone /app/bin/zconsole debug etc/$file;;
    run) exec $as_plone /app/bin/zconsole run etc/$file "${@:2}";;
    *) exec "$@";;
esac
'''
ZOPE_CONF = '''%%define INSTANCE /app
instancehome $INSTANCE
%%define CLIENTHOME $(CLIENT_HOME)
clienthome $CLIENTHOME
debug-mode $(DEBUG_MODE)
security-policy-implementation $(SECURITY_POLICY_IMPLEMENTATION)
<environment>
    CHAMELEON_CACHE $INSTANCE/var/cache
</environment>
<dos_protection>
  form-memory-limit $(ZOPE_FORM_MEMORY_LIMIT)
</dos_protection>
<zodb_db main>
    cache-size $(ZODB_CACHE_SIZE)%s
    mount-point /
</zodb_db>
'''
FILESTORAGE = '''
    <blobstorage>
      blob-dir $INSTANCE/var/blobstorage
      <filestorage>
        path $INSTANCE/var/filestorage/Data.fs
      </filestorage>
    </blobstorage>'''
RELSTORAGE = '''
    %import relstorage
    <relstorage>
        name $(RELSTORAGE_NAME)
        read-only $(RELSTORAGE_READ_ONLY)
        keep-history $(RELSTORAGE_KEEP_HISTORY)
        create-schema $(RELSTORAGE_CREATE_SCHEMA)
        blob-dir $INSTANCE/var/blobstorage
        shared-blob-dir $(RELSTORAGE_SHARED_BLOB_DIR)
        blob-cache-size $(RELSTORAGE_BLOB_CACHE_SIZE)
        <postgresql>
            dsn $(RELSTORAGE_DSN)
        </postgresql>
    </relstorage>'''
ZOPE_INI = '''
[app:main]
use = egg:Zope#main
zope_conf = %(here)s/%(config_file)s
filter-with = exceptions
[filter:exceptions]
use = egg:Zope#httpexceptions
[server:main]
use = egg:waitress#main
listen = 0.0.0.0:8080
threads = 2
[loggers]
keys = root
[handlers]
keys = stderr
[formatters]
keys = timed
[logger_root]
level = INFO
handlers = stderr
[handler_stderr]
class = StreamHandler
formatter = timed
[formatter_timed]
format = %(asctime)s %(levelname)s %(name)s %(message)s
'''
SKELETON = {
    'docker-entrypoint.sh': ENTRY_SCRIPT,
    'etc/zope.conf': ZOPE_CONF % FILESTORAGE,
    'etc/relstorage.conf': ZOPE_CONF % RELSTORAGE,
    'etc/zope.ini': ZOPE_INI,
    'inituser': 'admin:%s\n' % plone.PASSWORD,
    'scripts/create_site.py': 'import sys\n' + plone.CREATE_SITE.replace("'%s'", 'sys.argv[1]'),
}
USER = 'useradd --system --uid 500 --user-group --home-dir /app plone\n'
# A site is created and discarded, so that the translations and the templates are compiled once.
INSTALL = USER + '''
uv venv --quiet --python /usr/bin/python3 /app
uv pip install --quiet --no-cache --compile-bytecode -p /app -r {wheels}/requirements.txt
/app/bin/mkwsgiinstance -d /run/instance -u admin:unused
install -D /run/instance/etc/site.zcml /app_skeleton/etc/site.zcml
{skeleton}
chmod +x /app_skeleton/docker-entrypoint.sh
cp -r /app_skeleton/* /app/
mkdir -p /data/cache
ln -s /data /app/var
chown -R plone: /app /data
cd /app
DEBUG_MODE=off zope_i18n_compile_mo_files=true ./docker-entrypoint.sh create-site
rm -r var etc scripts docker-entrypoint.sh
rm -f inituser
'''.format(wheels=WHEELS, skeleton=''.join(
    "install -D -m 644 /dev/stdin /app_skeleton/%s <<'END'\n%sEND\n" % file
    for file in SKELETON.items()))
BUILDER_SETTINGS = '''
ENV UV_PROJECT_ENVIRONMENT=/app UV_LINK_MODE=copy UV_COMPILE_BYTECODE=1
'''
RUNTIME_SETTINGS = '''
ENV DEBUG_MODE=off CHAMELEON_CACHE=/app/var/cache
VOLUME /data
WORKDIR /app
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \\
    CMD wget --quiet -O - http://127.0.0.1:8080/ok | grep OK
ENTRYPOINT ["/app/docker-entrypoint.sh"]
CMD ["start"]
'''


def downloads(lab: Lab, system: Path) -> Path:
    """Return a layer with uv, which installs only from the wheels in that layer."""
    return lab.layer('plone-wheels', DOWNLOAD, [lab.with_packages(PACKAGES, system)], system)


def mxdev(lab: Lab, system: Path) -> Path:
    """Return a layer with further wheels, for a project that uv does not manage."""
    return lab.layer('mxdev-wheels', DOWNLOAD_MXDEV, [lab.with_packages(PACKAGES, system)], system)


def installed(lab: Lab, system: Path) -> Path:
    """Return a layer with Plone in /app, and its other files in /app_skeleton."""
    below = [downloads(lab, system), lab.with_packages(PACKAGES, system)]
    return lab.layer('plone-app', INSTALL, below, system)


def provide(node: Engine, system: Path) -> None:
    lab = node.lab
    lab.substitute("Plone's images for uv are debootstrap trees, with an entry script of our own")
    lab.substitute("the builder's image already has Plone, and uv installs from a directory")
    packages = lab.with_packages(PACKAGES, system)
    app = installed(lab, system)

    # Only a machine that is online starts no services.
    layers = [app, downloads(lab, system), packages]
    source = lab.machine('image', layers, online=True, system=system)
    source.run('rm -r /data')
    shutil.copytree(node.machine.path(WHEELS), source.path(WHEELS), dirs_exist_ok=True)
    node.import_image(BUILDER, source.path('/'), BUILDER_SETTINGS)

    source = lab.machine('image', [packages], online=True, system=system)
    shutil.copytree(app / 'data/cache', source.path('/data/cache'))
    source.run(USER + 'chown -R plone: /data')
    node.import_image(RUNTIME, source.path('/'), RUNTIME_SETTINGS)
    lab.machines.pop('image').destroy()
