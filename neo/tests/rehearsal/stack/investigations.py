"""An editor deletes a folder twice. The operator recovers it from the history, and after a pack
from the backup, as docs/investigate.md says."""
import base64
import math
import re
import time

from ..lab import wait_until
from ..manual import Manual
from ..mishaps import expect
from ..terminal import at_python_prompt, time_argument
from ..traffic import Traffic, file_data
from .site import Site

PAGE = 'investigate'
WHO = 'Find out who changed something'
RECOVER = 'Recover a deleted folder'
FROM_BACKUP = 'Take the past from a backup'
CONFLICTS = 'troubleshooting', 'Find out what conflicts'
IDENTIFY = 'troubleshooting', 'Identify an object'
EXAMPLE_TID = '0x041ac49a2f0c1e00'
EXAMPLE_TIME = "'2026-12-19 22:00 +01:00'"
CONTENT = file_data(1)


def investigate(site: Site, traffic: Traffic) -> None:
    manual = site.lab.manual
    add_folder(traffic)
    from_history = manual.listing(PAGE, RECOVER, 'python')
    tid = _delete_folder(site, traffic)
    _enter(site, from_history.replace(EXAMPLE_TID, tid))
    expect_folder(traffic)

    evening = math.ceil(time.time())
    # A time includes the whole of its second.
    wait_until(lambda: expect(time.time() > evening + 1, 'the evening has not passed'))
    tid = _delete_folder(site, traffic)
    site.wait_for_backup(tid)
    site.lab.substitute('a pack by hand removes the history, instead of a week of waiting')
    site.converse('docker exec -it NEO neoctl pack')
    refusal = _dialog(site, from_history.replace(EXAMPLE_TID, tid))
    expect(FROM_BACKUP in refusal, 'the pack has left the folder, or the advice is missing')

    restore = manual.block(PAGE, FROM_BACKUP)
    site.type(*site.lab.adapt(restore, {EXAMPLE_TIME: time_argument(evening)}))
    site.type(*manual.block(PAGE, FROM_BACKUP, 1))
    _enter(site, manual.listing(PAGE, FROM_BACKUP, 'python'))
    site.type(*manual.block(PAGE, FROM_BACKUP, 2))
    expect_folder(traffic)
    _look_around(site)


def add_folder(traffic: Traffic) -> None:
    request = traffic.ledger.request
    file = {'data': base64.b64encode(CONTENT).decode(), 'encoding': 'base64', 'filename': 'a.bin'}
    traffic.call(
        lambda: request('POST', '', {'@type': 'Folder', 'id': 'news', 'title': 'News'}),
        lambda: request('POST', '/news', {'@type': 'File', 'id': 'report', 'title': 'Quarterly',
                                          'file': file}))


def _delete_folder(site: Site, traffic: Traffic) -> str:
    """Return the tid that the page's search finds."""
    traffic.call(lambda: traffic.ledger.request('DELETE', '/news', {}))
    search = site.lab.manual.block(PAGE, WHO)
    log = site.type(*site.lab.adapt(search, {'2026-12-30': '2020-01-01'}))
    return find_deletion(site.lab.manual, log)


def find_deletion(manual: Manual, log: str) -> str:
    description = manual.quoted(PAGE, WHO, '/Plone/news/')
    tids: list[str] = re.findall(r'(0x\w{16}) .* admin +' + description, log)
    expect(tids, 'the log does not show who has deleted the folder')
    return max(tids)


def expect_folder(traffic: Traffic) -> None:
    request = traffic.ledger.request

    def check() -> None:
        expect(request('GET', '/news/report/@@download/file', {}) == CONTENT, 'the file differs')
        found = request('GET', '/@search?SearchableText=Quarterly', {})
        expect(found.count(b'/news/report"') == 1, 'the catalog has %r' % found)
    traffic.call(check)


def _enter(site: Site, script: str) -> None:
    expect('Traceback' not in _dialog(site, script), 'the prompt shows an error')


def _dialog(site: Site, script: str) -> str:
    """Open Zope's prompt on a terminal, enter each line, and leave. Return what it has shown."""
    command = site.fill_in(*site.lab.manual.block(PAGE, RECOVER))
    keys = script + site.lab.manual.quoted(PAGE, RECOVER, 'exit') + '\n'
    return at_python_prompt(site.lab, site.machine, command, keys)


def _look_around(site: Site) -> None:
    """Run the other commands of the page, and those to which it points."""
    manual = site.lab.manual
    for heading in 'Investigate the data', 'Find out what grows', 'Find broken references':
        site.type(*manual.block(PAGE, heading))
    site.type(*manual.block(*CONFLICTS))
    inspect = site.lab.adapt(manual.block(*IDENTIFY), {'0xf0d': '0x1'})
    expect('OFS.Application' in site.type(*inspect), "the object is not Zope's root")
