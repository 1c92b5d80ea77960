"""A site that was installed with uv and cookiecutter-zope-instance moves from ZEO, and returns."""
import re
from pathlib import Path

from . import plone
from .lab import Lab
from .mishaps import expect
from .steps import Site
from .traffic import Traffic
from .zeo import AFTER, MOVE, SUMMARY, return_to_zeo

REBUILD = 'replace-zeo', "Rebuild Zope's environment"
INSTANCE = '/srv/plone/instance'
CONF = INSTANCE + '/etc/zope.conf'
DATA_FS = INSTANCE + '/var/filestorage/Data.fs'
PATHS = {'/srv/plone/var/filestorage': INSTANCE + '/var/filestorage',
         '/srv/plone/var/blobstorage': INSTANCE + '/var/blobs'}
SERVICE = '/etc/supervisor/conf.d/plone.conf'

# Like every environment of uv's, it has no pip.
ENVIRONMENT = '''
/opt/zope/bin/pip install --quiet --no-cache-dir --target /opt/uv uv
export UV_HTTP_TIMEOUT=300
/opt/uv/bin/uv venv --quiet --python /usr/bin/python3 /srv/plone/.venv
/opt/uv/bin/uv pip install --quiet --no-cache --python /srv/plone/.venv/bin/python \\
    ${PIP_INDEX_URL:+--default-index "$PIP_INDEX_URL"} \\
    Plone==6.2.4 'Zope[wsgi]' 'plone.app.layout<7a0' ZEO
'''
# The settings that the template writes for `db_storage: zeo`.
ZOPE_CONF = '''\
%define INSTANCEHOME /srv/plone/instance
instancehome $INSTANCEHOME
%define CLIENTHOME /srv/plone/instance/var
clienthome $CLIENTHOME
<environment>
    CHAMELEON_CACHE /srv/plone/instance/var/cache
</environment>
<zodb_db main>
    mount-point /
    cache-size 30000
    <zeoclient>
        # blobs
        shared-blob-dir true
        blob-dir /srv/plone/instance/var/blobs
        server localhost:8100
        name 1
        cache-size 128MB
    </zeoclient>
</zodb_db>
'''
ZEO_CONF = '''\
<zeo>
    address 127.0.0.1:8100
</zeo>
<filestorage 1>
    path /srv/plone/instance/var/filestorage/Data.fs
    blob-dir /srv/plone/instance/var/blobs
</filestorage>
'''
RUNWSGI = '/srv/plone/.venv/bin/runwsgi -v /srv/plone/instance/etc/zope.ini'
PROGRAMS = '''\
[program:zeo]
command = /srv/plone/.venv/bin/runzeo -C /srv/plone/zeo.conf
user = plone

[program:instance]
command = %s
user = plone
redirect_stderr = true
stdout_logfile = /var/log/supervisor/zope.log
''' % RUNWSGI
# The site of the other parts moves into that layout.  One thread avoids their problem with compile.
SITE = '''
rm /etc/supervisor/conf.d/zope.conf
adduser --quiet --system --group --home /srv/plone plone
mv /srv/zope /srv/plone/instance
cd /srv/plone/instance
mkdir var/filestorage
mv var/Data.fs* var/filestorage/
mv var/blobstorage var/blobs
sed -i 's|/srv/zope|/srv/plone/instance|; s/^host = .*/&\\nthreads = 1/' etc/zope.ini
cat > etc/zope.conf <<'END'\n%sEND
cat > ../zeo.conf <<'END'\n%sEND
cat > %s <<'END'\n%sEND
chown -R plone: /srv/plone
''' % (ZOPE_CONF, ZEO_CONF, SERVICE, PROGRAMS)
UV = 'runuser -u plone -- /opt/uv/bin/uv --no-config --no-cache pip '


def layers(lab: Lab) -> list[Path]:
    lab.substitute("cookiecutter's zope.conf is written without the template, which is on GitHub")
    found = plone.layers(lab)
    found.insert(0, lab.layer('uv', ENVIRONMENT, found))
    return [lab.layer('cookiecutter', SITE, found), *found]


def rehearse(lab: Lab) -> None:
    machine = lab.machine('db1', layers(lab))
    with Traffic(lab, machine.name) as traffic:
        site = Site(lab, machine, traffic)
        _move(site)
        _run_cookiecutter(site)
        _rebuild_the_environment(site)

        def undo_the_edit() -> None:
            machine.write(SERVICE, PROGRAMS)
            site.on('db1', 'cp %s.before-neo %s' % (CONF, CONF), 'supervisorctl update')
        return_to_zeo(site, undo_the_edit, DATA_FS, PATHS)


def _move(site: Site) -> None:
    *prepare, stop, move = site.lab.manual.block(*MOVE)
    site.type(prepare)
    expect('--zeo-conf' in site.on('db1', '! ' + move), 'a script has guessed the file')
    move += ' --zeo-conf /srv/plone/zeo.conf'
    expect('Do not switch yet' in site.on('db1', '! ' + move), 'ZEO is running')
    site.on('db1', 'neoctl set keep-history all', 'chmod o-x ' + INSTANCE)
    site.traffic.check()
    with site.traffic.outage():
        expect('With --dir' in site.on('db1', 'cd /tmp; ! ' + move), 'it begins another site')
        output = site.on('db1', stop, move, '! test -e /tmp/neo-cluster')
        expect('which is `all`' in output and 'monitoring cannot see' in output, output)
        output = site.on('db1', 'chmod o+x ' + INSTANCE, move)
        expect('Monitoring warns if' in output, output)
        command, = re.findall(r'(?m)^command = .*', output)
        site.zope.write(SERVICE, PROGRAMS.replace('command = ' + RUNWSGI,
                                                  command.replace('COMMAND', RUNWSGI)))
        site.on('db1', 'supervisorctl update')
    site.traffic.verify()
    site.expect('db1', SUMMARY, r'(?s)clients +2.*keep-history all')
    site.expect_ok(['db1'])
    protect = site.lab.manual.quoted(*AFTER, 'chmod')
    site.on('db1', protect.replace('/srv/plone', INSTANCE),
            '! timeout 60 runuser -u plone -- /srv/plone/.venv/bin/runzeo -C /srv/plone/zeo.conf'
            ' 2>zeo.log', 'grep PermissionError zeo.log')
    output = site.on('db1', '! ' + move)
    expect('already uses the cluster' in output, output)


def _run_cookiecutter(site: Site) -> None:
    site.zope.write(CONF, ZOPE_CONF)
    with site.traffic.outage():
        site.on('db1', 'supervisorctl restart instance')
    site.traffic.verify()


def _rebuild_the_environment(site: Site) -> None:
    """Follow the remedy, and then the way to prevent the problem."""
    python = ' --python /srv/plone/.venv/bin/python '
    remove = 'cd /srv/plone; %s uninstall %s neo-zodb' % (UV, python)
    requirement = site.lab.manual.quoted(*REBUILD, 'neo-zodb').replace(
        'REPOSITORY@COMMIT', 'file:///srv/plone/neo@' + site.lab.commit)
    with site.traffic.outage():
        site.on('db1', 'supervisorctl stop instance', remove,
                'supervisorctl start instance || true')
        site.expect('db1', 'cat /var/log/supervisor/zope.log', "No module named 'neo'")
        site.on('db1', 'supervisorctl stop instance', *site.lab.manual.block(*REBUILD),
                'supervisorctl start instance')
    with site.traffic.outage():
        site.on('db1', 'supervisorctl stop instance', remove, 'cp -r neo /srv/plone/',
                'chown -R plone: /srv/plone/neo',
                "cd /srv/plone; %s install %s --find-links /mnt/wheels --no-index '%s'"
                % (UV, python, requirement), 'supervisorctl start instance')
    site.traffic.verify()
