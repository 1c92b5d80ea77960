"""The status page, in a real browser, while real nodes die."""
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import ZODB

from ... import __version__
from ...cluster.formatting import printable
from ...protocol.limits import MAX_PARTITIONS
from ..daemons import wait_for
from .browser import Browser
from .copies import wait_complete
from .three_machines import ThreeMachines


NAME = '</script><b>admin</b>'  # of the admin node


def get(url: str) -> tuple[int, str]:
    try:
        with urlopen(url, timeout=20) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as error:
        return error.code, error.read().decode()


class Pages:
    """A cluster whose admin node has a page."""

    def __init__(self, cluster: ThreeMachines) -> None:
        self.cluster, self.url = cluster, cluster.url

    def get(self, path: str) -> tuple[int, str]:
        return get(self.url + path)

    def status(self) -> Any:
        return json.loads(self.get('status')[1])


@pytest.fixture(scope='module')
def pages() -> Iterator[Pages]:
    with ThreeMachines(partitions=120) as cluster:
        cluster.on['db1'][2].arguments += ['--name', NAME]
        cluster.start_in_order()
        wait_complete(cluster)
        ZODB.DB(cluster.client()).close()       # its root object is committed
        yield Pages(cluster)


@pytest.fixture(scope='module')
def browser(pages: Pages, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """It loads the page once."""
    with Browser(tmp_path_factory.mktemp('browser')) as browser:
        browser.open(pages.url)
        browser.shows('Cluster test')
        yield browser


def machines(browser: Browser) -> list[str]:
    """Return the title of each machine, and the ids of its nodes."""
    return list(browser.value("""[...document.querySelectorAll('.machine')].map(it => [
        ...it.querySelectorAll('header > *, b')].map(part => part.innerText).join(' '))"""))


def test_what_a_browser_shows_while_a_machine_dies(pages: Pages, browser: Browser) -> None:
    browser.resize(1400)
    shown = browser.shows('The cluster is healthy', 'any 1 storage', '3 of 3 running', '% CPU',
                          ' free', '2 copies of each')
    assert re.search(r'RUNNING [\d.:]+ %s up \d+ s .*MB memory' % re.escape(__version__), shown)
    primary = pages.status()['summary']['primary']
    assert re.findall(r'(M\d) master\d primary', shown) == [primary]
    assert machines(browser) == ['db%d ✓ Running S%d M%d A%d' % (n, n, n, n) for n in (1, 2, 3)]
    number = 2 if primary == 'M3' else 3        # a failover would only take longer
    victims, ids = pages.cluster.on['db%d' % number], ['%s%d' % (kind, number) for kind in 'SMA']
    for victim in victims:
        victim.kill()

    browser.resize(360, height=640)
    browser.reload()
    shown = browser.shows(
        'The cluster is serving, but needs attention', '80 with too few copies', 'Commit latency',
        'db%d is down (%s)' % (number, ', '.join(ids)), 'Longest wait commit ≤', 'Downtime 0 ms')
    assert machines(browser)[0] == 'db%d ✕ Down %s' % (number, ' '.join(ids))
    assert browser.value('document.querySelector(".machine").getBoundingClientRect().bottom') < 640
    assert browser.value('document.documentElement.scrollWidth') == 360
    assert re.search(r'Commits [\d.]+/s', shown) and re.search(r'99 % ≤ (–|[\d.]+ m?s)', shown)
    browser.value('$("todo").firstChild.click()')
    browser.shows('Check the machine db%d' % number)
    assert 'neo_admin_up{node="A%d",name="admin%d"} 0' % (number, number) in pages.get('metrics')[1]

    for victim in victims[:2]:
        victim.start()
    browser.shows('The cluster is healthy', 'neoctl drop ' + ids[2])
    assert machines(browser)[0] == 'db%d ▲ Needs attention A%d S%d M%d' % ((number,) * 4)
    assert pages.cluster.ctl('drop', ids[2]) == (ids[2] + ' is no longer listed', 0)
    wait_for(lambda: ids[2] not in browser.text(), 'the admin node is forgotten', interval=.1)


def test_names_are_text(browser: Browser) -> None:
    assert NAME in browser.text()


@pytest.mark.parametrize('user', ['a\u202eb', '\u2067a', '\u05d0\u05d1 \u05d2', '\u0661'])
def test_text_from_users_reorders_no_line(pages: Pages, browser: Browser, user: str) -> None:
    """The characters of the line, except the user's right-to-left ones, go from left to right."""
    found = pages.status()
    found['slow'] = [{'seconds': 1, 'oid': '0x12', 'class': user + ', 12 ' + user,
                      'time': user, 'client': '34', 'where': user}]
    found['nodes'][0].update(name=user, condition='%s (56, %s): 78' % (user, user))
    browser.resize(1400)
    lines = browser.value("""show(%s), [...document.querySelectorAll(
        '#operations :is(span, footer), .machine .remark span')].map(({firstChild: text}) =>
        [...text.data.matchAll(/[!-~]/g)].map(({index}) => {
          const range = new Range()
          range.setStart(text, index), range.setEnd(text, index + 1)
          return range.getBoundingClientRect().left}))""" % json.dumps(found))
    assert len(lines) == 3 and all(line and line == sorted(line) for line in lines)
    assert browser.value('printable(%s)' % json.dumps(user)) == printable(user)


@pytest.mark.release
@pytest.mark.parametrize('partitions', [1, MAX_PARTITIONS])
@pytest.mark.parametrize('width', [320, 1400])
def test_one_bad_cell_is_visible_in_any_table(pages: Pages, browser: Browser, partitions: int,
                                              width: int) -> None:
    found = pages.status()
    found['table'].update(partitions=partitions, storages=[
        {'id': 'S%d' % number, 'state': 'RUNNING', 'cells': 'U' * (partitions - 1) + last}
        for number, last in enumerate('COF' + 'U' * 27, 11)])
    browser.resize(width)
    boxes, label, page_width = browser.value("""show(%s), [
        ['C', 'O', 'F'].map(css => $('cells').querySelector('.' + css))
          .map(it => it.getBoundingClientRect().toJSON()),
        $('cells').querySelector('.O').parentNode.ariaLabel, document.documentElement.scrollWidth]
        """ % json.dumps(found))
    assert all(2 <= round(box['width']) <= 40 for box in boxes) and page_width == width
    assert len({round(box['height']) for box in boxes}) == 3        # not by color alone
    assert label.startswith('Partitions of S12. out of date: %d' % (partitions - 1))


def test_charts_have_a_time_axis(browser: Browser) -> None:
    browser.shows('Commit latency')
    ticks = browser.value("""
        history = Object.fromEntries(Object.keys(history).map(name => [name, [1, 2]]))
        history.time = [36000, 37800], draw();
        [...document.querySelector('.axis').children]
          .map(it => [it.innerText, parseInt(it.style.left)])""")
    assert ticks == [['10:10', 33], ['10:20', 66]]


@pytest.mark.release
def test_copies_and_packs_say_how_long_they_take(pages: Pages, browser: Browser) -> None:
    found = pages.status()
    found['summary'].update(
        filling=[{'id': 'S2', 'state': 'RUNNING', 'rows': 3, 'bytes': 1, 'seconds': 4000}],
        pack={'state': 'running', 'storages': [
            {'done': 1, 'seconds': None}, {'done': .25, 'seconds': 130}]})
    shown = browser.value('show(%s), document.body.innerText' % json.dumps(found))
    assert '3 partitions to go, about 1 h 6 min left' in shown
    assert '25 % done, about 2 min left' in shown


def test_a_site_shows_its_role(pages: Pages, browser: Browser) -> None:
    found = pages.status()
    found['summary']['site'].update(role='standby', text='standby, in epoch 2')
    shown = browser.value('show(%s), document.body.innerText' % json.dumps(found))
    assert 'Cluster test (standby site)' in shown and 'standby, in epoch 2' in shown


def test_each_policy_has_a_line(pages: Pages, browser: Browser) -> None:
    found = pages.status()
    found['summary']['policies']['keep-history'].update(
        value='7d', suspended=True, status='see `neoctl print pack`')
    rows = browser.value('show(%s), [...$("policies").rows].map(it => it.innerText)'
                         % json.dumps(found))
    assert [' '.join(row.split()) for row in rows[2:]] == [
        'keep-history 7 days (suspended) see neoctl print pack', 'collect-every never']


@pytest.mark.parametrize('width', [320, 768, 1400])
def test_nothing_is_wider_than_the_window(browser: Browser, width: int) -> None:
    browser.resize(width)
    assert browser.value('document.documentElement.scrollWidth') == width
    assert browser.value("""[...document.querySelectorAll('section')].every(
        it => it.scrollWidth <= it.clientWidth)""")


@pytest.mark.parametrize('scheme', ['light', 'dark'])
def test_all_text_can_be_read(browser: Browser, scheme: str) -> None:
    """With the contrast that WCAG asks for."""
    def luminance(color: str) -> float:
        parts = [(int(it) / 255 + .055) / 1.055 for it in re.findall(r'\d+', color)]
        return float(sum(share * it ** 2.4 for share, it in zip((.2126, .7152, .0722), parts)))
    browser.resize(800, scheme)
    ground, card, *inks = map(luminance, browser.value("""
        ['ground', 'card', 'text', 'soft', 'ok', 'warning', 'critical', 'copying'].map(name => {
          const probe = document.body.appendChild(document.createElement('i'))
          probe.style.color = `var(--${name})`
          return getComputedStyle(probe).color})"""))
    assert (ground < .1) == (scheme == 'dark')
    assert all((max(ink, paper) + .05) / (min(ink, paper) + .05) >= 4.5
               for ink in inks for paper in (ground, card))


@pytest.mark.release
def test_the_keyboard_reaches_the_slider(browser: Browser) -> None:
    browser.reload()
    browser.shows('Commit latency')
    browser.press('Tab')
    assert browser.value('document.activeElement.ariaLabel') == 'Show another point in time'


@pytest.mark.release
def test_the_page_works_below_the_path_of_a_proxy(pages: Pages, browser: Browser) -> None:
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            top, _, path = self.path[1:].partition('/')
            status, text = pages.get(path) if top == 'neo' else (404, '')
            self.send_response(status)
            self.send_header('Content-Type', 'text/html; charset=utf-8')
            self.end_headers()
            self.wfile.write(text.encode())

    with ThreadingHTTPServer(('127.0.0.1', 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[.01], daemon=True).start()
        try:
            for path in '/neo/', '/neo':
                browser.open('http://127.0.0.1:%d%s' % (proxy.server_port, path))
                wait_for(lambda path=path: browser.value(
                    'location.pathname == %r && document.readyState == "complete"' % path), path)
                browser.shows('Cluster test', 'Commit latency')       # from /activity
                assert browser.value('refresh().then(() => $("state").className)')  # from /status
        finally:
            proxy.shutdown()
            browser.open(pages.url)


def test_what_monitoring_asks(pages: Pages) -> None:
    assert pages.get('live') == (200, 'ok\n') == pages.get('ready')
    assert pages.get('may-stop?node=S1') == (200, 'S1 can be stopped\n')
    wait_for(lambda: 'neo_last_transaction' in pages.get('metrics')[1], 'it is told what is new',
             interval=.1)
    status, text = pages.get('metrics')
    assert status == 200 and 'neo_running 1\n' in text and 'process_cpu_seconds_total' in text
    found = pages.status()
    assert found['summary']['cluster'] == 'test' and len(found['nodes']) >= 5
    db = ZODB.DB(pages.cluster.client(slow_after=1e-9))
    with db.transaction() as connection:
        connection.root()['new'] = 1
    wait_for(lambda: pages.status()['slow'], 'it is told what was slow', interval=.1)
    db.close()
    wait_for(lambda: (busy := pages.status()['activity']) and len(busy['storages']) == 3,
             'it is told how busy all storages are', interval=.1)
    assert 'neo_storage_commit_duration_seconds_count{node="S3"}' in pages.get('metrics')[1]
    assert pages.get('nothing')[0] == 404
