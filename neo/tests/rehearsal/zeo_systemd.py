"""A Zope site under systemd, whose buildout has its own eggs, moves from ZEO to NEO and back."""
import shlex
from functools import partial
from pathlib import Path

from . import plone
from .lab import APT_INSTALL, Lab, wait_until
from .mishaps import expect
from .systemd_guest import PACKAGES, Guest
from .zeo import BUILDOUT as PLONE_BUILDOUT
from .zeo import CHECK, COMMIT_TO_ZEO, CONFIGURATION, MOVE, RETURN, SUMMARY, storage_wrapper

SYSTEMCTL = {'supervisorctl': 'systemctl'}
# The site pins an older ZODB than NEO's own.
VERSIONS = '[versions]\nZODB = 6.3\nZope = 6.2\n\n'
BUILDOUT = VERSIONS + PLONE_BUILDOUT.replace('offline = true\n', '').replace(
    'eggs = Plone', 'eggs = Zope\nzodb-temporary-storage = off')
UNIT = '''\
cat > /etc/systemd/system/{name}.service <<END
[Service]
User=plone
ExecStart={command}
[Install]
WantedBy=multi-user.target
END
systemctl enable {name}
'''
SITE = '''
%s git
adduser --quiet --system --group --home /srv/plone plone
cd /srv/plone
python3 -m venv .
bin/pip install --quiet --no-cache-dir zc.buildout
cat > buildout.cfg <<'END'\n%sEND
bin/buildout ${PIP_INDEX_URL:+"buildout:index=$PIP_INDEX_URL"}
chown -R plone: .
%s%s''' % (APT_INSTALL, BUILDOUT,
           UNIT.format(name='zeo', command='/srv/plone/parts/zeo/bin/runzeo'),
           UNIT.format(name='instance', command='/srv/plone/bin/instance console'))


def layers(lab: Lab) -> list[Path]:
    return [lab.layer('eggs', SITE, [lab.with_packages(PACKAGES)])]


class Site:

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._browser = lab.machine('admin', [lab.with_packages('curl')])
        self.guest = Guest(lab, 'db1', self._browser, layers(lab))
        self._edits = 0

    def _request(self, path: str, options: str = '') -> str:
        return self._browser.run('curl -fsS -u admin:%s %s http://db1:%d/%s'
                                 % (plone.PASSWORD, options, plone.PORT, path))

    def expect_serving(self) -> None:
        """Check that all earlier edits are there, and make another one."""
        wait_until(partial(self._request, ''))
        for number in range(self._edits):
            self._request('folder%d/getId' % number)
        self._request('manage_addProduct/OFSP/manage_addFolder', '-d id=folder%d' % self._edits)
        self._edits += 1

    def forget_edit(self) -> None:
        self._edits -= 1

    def follow(self, page: str, heading: str, number: int = 0) -> None:
        for command in self.lab.adapt(self.lab.manual.block(page, heading, number), SYSTEMCTL):
            self.guest.type(command)

    def configure(self, text: str) -> None:
        self.guest.run("cat > %s <<'TEXT'\n%sTEXT" % (CONFIGURATION, text))


def _go_back(site: Site) -> None:
    """The only edit after the chosen point is removed, and so can be made again."""
    last_tid = site.guest.run('neoctl print ids').partition('last_tid = ')[2].split()[0]
    site.expect_serving()
    site.guest.type('systemctl stop instance')
    output = site.guest.type('neoctl restore --in-place -y --at ' + last_tid)
    expect('is rolled back and compared' in output, output)
    site.forget_edit()
    site.guest.type('systemctl start instance')
    site.expect_serving()


def rehearse(lab: Lab) -> None:
    site = Site(lab)
    guest = site.guest
    site.expect_serving()

    site.follow(*MOVE)
    site.configure(BUILDOUT + storage_wrapper(lab))
    site.follow(*MOVE, 1)
    site.expect_serving()
    guest.wait_for('neobackup --list /srv/backup/main | grep "from 0x"')

    guest.type('systemctl disable zeo')
    guest.shut_down()
    guest.boot()
    site.expect_serving()
    summary = guest.type(SUMMARY)
    expect('keep-history 7 days, collect-every 1 day' in summary, summary)

    _go_back(site)

    guest.type('systemctl start zeo')
    guest.wait_for('/srv/plone/parts/instance/bin/interpreter -c %s' % shlex.quote(COMMIT_TO_ZEO))
    guest.wait_for('%s | grep "old file has new commits"' % CHECK)

    export, _ = lab.adapt(lab.manual.scripts(*RETURN), SYSTEMCTL)
    guest.type(export + export)
    site.configure(BUILDOUT)
    guest.type(lab.manual.block(*MOVE, 1)[0])
    site.follow(*RETURN, 1)
    site.expect_serving()
    guest.type('! pgrep -a -u neo')
