"""A Zope on a cluster, as users install and start it: mkwsgiinstance, zope.conf, runwsgi."""
import base64
import html
import re
import urllib.error
import urllib.parse
import urllib.request

from ...local.process import Child, Process
from ..needs import need_package

USER = 'admin', 'secret'
TIMEOUT = 120.0                 # seconds that a start or a request may take on a busy machine
CONTROL_PANEL = 'Control_Panel/Database/main/'
DATABASE = '''%%import neo.client
<zodb_db main>
    <NEOStorage>
        master_nodes %s
        name %s
        blob-dir $INSTANCE/var/blobs
        %s
    </NEOStorage>
    mount-point /
</zodb_db>
'''


class Zope:
    """One process with an instance folder of its own, which ends with the cluster; `tls` are its
    files {'ca', 'cert', 'key': path}."""

    def __init__(self, cluster, name, tls=()):
        need_package('Zope2')
        self.folder = cluster.directory / name
        cluster.process(name + '-make', 'Zope2.utilities.mkwsgiinstance',
                        '-d', self.folder, '-u', ':'.join(USER)).wait()
        self._edit('zope.conf', r'<zodb_db main>.*?</zodb_db>\n',
                   DATABASE % (cluster.masters, cluster.name, '\n        '.join(
                       ['%s %s' % (key, tls[key]) for key in tls])))
        self._edit('zope.ini', r'port = 8080', 'port = 0')       # any
        self.process = Process(name, 'Zope2.Startup.serve', [self.folder / 'etc' / 'zope.ini'],
                               cluster.directory, Child)
        cluster.others.append(self.process)

    def _edit(self, name, pattern, text):
        path = self.folder / 'etc' / name
        new, count = re.subn(pattern, lambda match: text, path.read_text(), count=1, flags=re.S)
        assert count == 1, '%s has no %s' % (path, pattern)
        path.write_text(new)

    def start(self):
        self.process.start()
        return self

    def wait(self):
        """Until it serves."""
        self.process.wait_up(TIMEOUT)
        return self

    def stop(self):
        """As Ctrl-C or supervisor do it."""
        self.process.terminate()
        self.process.wait(TIMEOUT)

    # -- what a browser does --------------------------------------------------------------------
    def get(self, path):
        """What is there, as text; HTTPError."""
        return self.send(path).decode()

    def post(self, path, **fields):
        """Send a form; what is shown then, as text."""
        return self.send(path, urllib.parse.urlencode(fields).encode()).decode()

    def send(self, path, data=None, method=None, headers=None):
        """The bytes that are answered; HTTPError."""
        token = base64.b64encode(':'.join(USER).encode()).decode()
        request = urllib.request.Request(
            '%s/%s' % (self.process.up, path), data, method=method,
            headers={'Authorization': 'Basic ' + token, **(headers or {})})
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as answer:
                return answer.read()
        except urllib.error.HTTPError as error:
            error.add_note(self.process.tail(40))
            raise

    # -- the database, in the control panel -------------------------------------------------------
    def undo_last(self):
        """Tick the first line of the undo tab, and press the button; what that line says."""
        page = self.get(CONTROL_PANEL + 'manage_UndoForm')
        last = re.search(r'name="transaction_info:list"\s+value="([^"]*)"', page)[1]
        self.post(CONTROL_PANEL + 'manage_undo_transactions', **_token(page),
                  **{'transaction_info:list': html.unescape(last)})
        return last.strip()

    def pack(self, days=0):
        """Press the button."""
        page = self.get(CONTROL_PANEL + 'manage_main')
        shown = self.post(CONTROL_PANEL + 'manage_pack', **_token(page), days=days)
        assert 'Database packed to' in shown


def _token(page):
    """What Plone adds to each form, so that no other site can send it."""
    return dict(re.findall(r'name="(_authenticator)"\s+value="([^"]*)"', page)[:1])
