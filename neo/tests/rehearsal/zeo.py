"""A buildout site on ZEO moves to NEO on its own machine, grows to three machines, and returns."""
import re
import shlex
from collections.abc import Callable
from functools import partial

from ..advice import advised
from . import plone
from .lab import Lab
from .mishaps import expect
from .steps import HOSTS, Site
from .traffic import Traffic

MOVE, RETURN = ('replace-zeo', 'Move the site'), ('way-back', 'Return to ZEO')
AFTER = 'replace-zeo', 'After the move'
BACK_ON_ZEO = 'way-back', 'Zope is back on ZEO'
DATA_FS = '/srv/plone/var/filestorage/Data.fs'
CHECK = 'neoctl -f /etc/neo/monitor.conf print summary --check'
CONFIGURATION = '/srv/plone/buildout.cfg'
SUMMARY = 'neoctl print summary'
RECIPES = '''
/opt/zope/bin/pip install --quiet --no-cache-dir zc.buildout plone.recipe.zope2instance \\
    plone.recipe.zeoserver
'''
BUILDOUT = '''\
[buildout]
parts = zeo instance
offline = true

[zeo]
recipe = plone.recipe.zeoserver
zeo-address = 127.0.0.1:8100

[instance]
recipe = plone.recipe.zope2instance
eggs = Plone
user = admin:%s
http-address = 0.0.0.0:%d
threads = 1
zeo-client = on
zeo-address = ${zeo:zeo-address}
shared-blob = on
''' % (plone.PASSWORD, plone.PORT)
PROGRAMS = '''\
[program:zeo]
command = /srv/plone/parts/zeo/bin/runzeo
user = plone

[program:instance]
command = /srv/plone/bin/instance console
user = plone
redirect_stderr = true
stdout_logfile = /var/log/supervisor/zope.log
'''
# The site of the other parts becomes that of the buildout.
SITE = '''
rm /etc/supervisor/conf.d/zope.conf
adduser --quiet --system --group --home /srv/plone plone
cat > %s <<'END'\n%sEND
cat > /etc/supervisor/conf.d/plone.conf <<'END'\n%sEND
mkdir -p /srv/plone/bin /srv/plone/var/filestorage
ln -s /opt/zope/bin/buildout /srv/plone/bin/
mv /srv/zope/var/Data.fs /srv/plone/var/filestorage/
mv /srv/zope/var/blobstorage /srv/zope/var/cache /srv/plone/var/
chown -R plone: /srv/plone
runuser -u plone -- /srv/plone/bin/buildout -c %s
''' % (CONFIGURATION, BUILDOUT, PROGRAMS, CONFIGURATION)
COMMIT_TO_ZEO = """
import ZEO
db = ZEO.DB(('127.0.0.1', 8100))
with db.transaction() as connection:
    connection.root.stray = True
db.close()
"""


def rehearse(lab: Lab) -> None:
    layers = plone.layers(lab)
    layers.insert(0, lab.layer('recipes', RECIPES, layers))
    layers.insert(0, lab.layer('buildout', SITE, layers))
    lab.substitute("the buildout takes its packages from a virtual environment")
    machine = lab.machine('db1', layers, disks=lab.shared_backup())
    machine.run('kill $(cat /run/sshd.pid)')
    with Traffic(lab, machine.name) as traffic:
        site = Site(lab, machine, traffic)
        _move(site)
        _commit_to_zeo(site)
        _stage(site)
        _grow(site)
        _return(site)


def storage_wrapper(lab: Lab) -> str:
    """Return the lines that the page adds to buildout.cfg."""
    wrapper, = re.findall(r'(?ms)^storage-wrapper.*?(?=^```)', lab.manual.section(*MOVE))
    return wrapper


def _move(site: Site) -> None:
    lab, machine = site.lab, site.zope
    first, second = lab.manual.block(*MOVE), lab.manual.block(*MOVE, 1)
    expect(len(first + second) <= 6, 'the move takes more than six commands')
    *prepare, stop, move = first
    site.type(prepare)
    _correct_the_backup_directory(site, move)
    output = site.on('db1', '! %s --keep-history 90d' % move)
    expect('Do not switch yet' in output, output)
    site.traffic.check()
    wrapper = storage_wrapper(lab)
    with site.traffic.outage():
        output = site.on('db1', 'touch %s.returned' % DATA_FS, stop, move)      # a second move
        expect('The cluster has all data' in output and wrapper in output, output)
        site.expect('db1', SUMMARY, 'keep-history 90 days')
        _repeat_with_more_history(site, move)
        machine.write(CONFIGURATION, BUILDOUT + wrapper)
        site.type(second)
    site.traffic.verify()
    site.expect('db1', SUMMARY, r'(?s)clients +2.*keep-history 30 days, collect-every 1 day')
    words = advised(output, 'rely on it until `neoctl print summary`')
    site.expect('db1', shlex.join(['neoctl', *words]), '(?m)^backup .* as of ')
    site.expect('db1', 'neobackup --list /srv/backup/main', 'from 0x')
    site.expect_ok(['db1'])
    expect('already uses the cluster' in site.on('db1', '! ' + move), 'it copies again')


def _commit_to_zeo(site: Site) -> None:
    """A script takes the place of a Zope with a reverted buildout.cfg, to keep the ledger true."""
    site.on('db1', 'cp -p %s /root/' % DATA_FS, 'supervisorctl start zeo', CHECK,
            '/opt/zope/bin/python -c ' + shlex.quote(COMMIT_TO_ZEO), 'supervisorctl stop zeo')
    site.expect('db1', CHECK + ' || true', "WARNING.*ZEO's old file has new commits")
    site.follow(*BACK_ON_ZEO)
    site.on('db1', *site.lab.manual.block(*BACK_ON_ZEO, 1) * 2, 'test -s %s.~1~' % DATA_FS)
    site.expect_ok(['db1'])
    site.on('db1', 'mv /root/Data.fs ' + DATA_FS, site.lab.manual.quoted(*AFTER, 'chmod'))


def _correct_the_backup_directory(site: Site, move: str) -> None:
    site.on('db1', 'mkdir -m 700 /srv/closed', '! ' + move.replace('/srv/backup', '/srv/closed'))
    words = advised(site.on('db1', '! ' + move), 'it with `neoctl init --backup DIR --dir %s`',
                    DIR='/srv/backup')
    site.on('db1', shlex.join(['neoctl', *words]))


def _repeat_with_more_history(site: Site, move: str) -> None:
    for period, refusal in ('long', 'is not a value'), ('6m', 'minutes or months'):
        output = site.on('db1', '! %s --keep-history %s' % (move, period))
        expect(refusal in output, output)
    expect('which is `90d`' in site.on('db1', move + ' --keep-history 1d'), 'a shortened period')
    output = site.on('db1', move + ' --keep-history all')
    expect('an earlier run has copied' in output and '+ neomigrate' not in output, output)
    output = site.on('db1', move + ' --lost-blobs --future')
    expect(' --lost-blobs --future -f ' in output, 'neomigrate lacks the options:\n' + output)
    site.expect('db1', SUMMARY, 'keep-history all')
    site.on('db1', site.lab.manual.quoted('replace-zeo', 'What runs now', 'neoctl set keep'))


def _stage(site: Site) -> None:
    site.on('db1', 'neoctl init localhost --cluster staging --dir staging --port 20000',
            'mkdir -p /srv/staging/var/filestorage /srv/copy')
    words = advised(site.on('db1', '! neoctl install staging/localhost.tar'),
                    'neobackup --restore BACKUP --to-filestorage DIR/Data.fs --blob-dir DIR/blobs`',
                    BACKUP='/srv/backup/main', DIR='/srv/copy')
    site.on('db1', shlex.join(['neobackup', *words]), 'test -s /srv/copy/Data.fs')
    site.follow('staging', 'Set up staging', 1)


def _grow(site: Site) -> None:
    """No request may fail, and neither Zope nor the backup may notice the new name."""
    zope = site.on('db1', 'supervisorctl pid instance')
    database = site.on('db1', 'stat -c %i /var/lib/neo/main/storage.sqlite')
    site.create(HOSTS[1:])
    expect('--rename' in site.on('db1', '! neoctl init --add db2'), 'the refusal leads nowhere')
    site.follow('install', 'Give localhost a real name')
    expect('this machine is up to date' in site.on('db1', 'neoctl deploy -n'), 'more is left')
    expect('DOWN' not in site.on('db1', 'neoctl print node'), 'a node of localhost is left')
    site.follow('operations', 'Add a machine')
    site.expect('db1', SUMMARY, r'may_lose +any 1 storage, any 1 machine')
    site.expect_backup('db1')
    site.expect_ok()
    site.traffic.verify()
    expect(site.on('db1', 'supervisorctl pid instance') == zope, 'Zope has restarted')
    expect(site.on('db1', 'stat -c %i /var/lib/neo/main/storage.sqlite') == database,
           'the database was replaced')


def _return(site: Site) -> None:
    def undo_the_edit() -> None:
        site.zope.write(CONFIGURATION, BUILDOUT)
        site.type(site.lab.manual.block(*MOVE, 1)[:1])
    return_to_zeo(site, undo_the_edit, DATA_FS)


def return_to_zeo(site: Site, undo_the_edit: Callable[[], None], data_fs: str,
                  replace: dict[str, str] | None = None) -> None:
    """Paste each block twice: after a failure, after a success, and once ZEO has new commits."""
    lab, machine = site.lab, site.zope
    export = partial(lab.paste_block, machine, *RETURN, 0, replace)
    finish = partial(lab.paste_block, machine, *RETURN, 1)
    original = machine.run('sha256sum <' + data_fs)
    with site.traffic.outage():
        machine.run('mv neo-cluster elsewhere')
        expect(export() != 0, 'an export without the keys has succeeded')
        machine.run('mv elsewhere neo-cluster')
        expect(export() == 0 and export() == 0, 'the export has failed')
        expect(finish() != 0, 'NEO was removed while Zope was still configured for it')
        expect('old file' not in machine.attempt(CHECK)[1], 'the export counts as new commits')
        undo_the_edit()
        site.on('db1', 'supervisorctl start zeo', 'supervisorctl start instance')
    site.traffic.check()
    with site.traffic.outage():
        expect(export() != 0, "an export has ignored ZEO's new commits")
        expect(finish() == 0, 'the return has failed')
    finish()
    export()
    site.traffic.verify()
    site.on('db1', '! pgrep -a -u neo')
    expect(machine.run('sha256sum <%s.before-neo' % data_fs) == original, "ZEO's file was replaced")
