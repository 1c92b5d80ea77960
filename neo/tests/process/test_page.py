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
from ..daemons import Cluster, wait_for
from .browser import Browser
from .copies import wait_complete


NAME = '</script><b>admin</b>'  # of the admin node


def get(url: str) -> tuple[int, str]:
    try:
        with urlopen(url, timeout=20) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as error:
        return error.code, error.read().decode()


class Pages:
    """A cluster whose admin node has a page."""

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster
        cluster.wait_log(cluster.admin, 'status page on http://')
        self.url = re.findall(r'http://[\d.:]+/', cluster.admin.log())[-1]

    def get(self, path: str) -> tuple[int, str]:
        return get(self.url + path)

    def status(self) -> Any:
        return json.loads(self.get('status')[1])


@pytest.fixture(scope='module')
def pages() -> Iterator[Pages]:
    with Cluster(storages=3, replicas=1, partitions=120, admin=True, start=False) as cluster:
        cluster.admin.arguments += ['--http', '127.0.0.1:0', '--name', NAME]
        for daemon in *cluster.master_daemons, *cluster.storages, cluster.admin:
            daemon.start()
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


def test_what_a_browser_shows_while_a_storage_dies(pages: Pages, browser: Browser) -> None:
    browser.resize(1400)
    shown = browser.shows('The cluster is healthy', 'any 1 storage', '3 of 3 running', '% CPU',
                          ' free')
    assert re.search(r'RUNNING [\d.:]+ %s \d+ s .*MB memory' % re.escape(__version__), shown)
    victim = pages.cluster.storages[1]
    victim.kill()
    shown = browser.shows('The cluster is serving, but needs attention', 'DOWN', 'Commit latency',
                          'Longest wait commit ≤', 'Downtime 0 ms')
    assert re.search(r'Commits [\d.]+/s', shown) and re.search(r'99 % ≤ (–|[\d.]+ m?s)', shown)
    assert re.search(r'Start \S+ \(S\d\) again', shown)
    assert all(it['topology'] for it in pages.status()['nodes'] if it['kind'] == 'storage')
    victim.start()
    browser.shows('The cluster is healthy')


def test_names_are_text(browser: Browser) -> None:
    assert NAME in browser.text()


def test_copies_and_packs_say_how_long_they_take(pages: Pages, browser: Browser) -> None:
    found = pages.status()
    found['summary'].update(
        filling=[{'id': 'S2', 'state': 'RUNNING', 'rows': 3, 'bytes': 1, 'seconds': 4000}],
        pack={'state': 'running', 'storages': [
            {'done': 1, 'seconds': None}, {'done': .25, 'seconds': 130}]})
    shown = browser.value('show(%s), document.body.innerText' % json.dumps(found))
    assert '3 partitions to go, about 1 h 6 min left' in shown
    assert '25 % done, about 2 min left' in shown


def test_each_policy_has_a_line(pages: Pages, browser: Browser) -> None:
    found = pages.status()
    found['summary']['policies']['keep-history'].update(
        value='7d', suspended=True, status='see `neoctl print pack`')
    rows = browser.value('show(%s), [...$("policies").rows].map(it => it.innerText)'
                         % json.dumps(found))
    assert [' '.join(row.split()) for row in rows[2:]] == [
        'keep-history 7d (suspended) see neoctl print pack', 'collect-every never']


@pytest.mark.parametrize('width', [320, 800, 1400])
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
        ['ground', 'card', 'text', 'soft', 'warning', 'critical', 'copying'].map(name => {
          const probe = document.body.appendChild(document.createElement('i'))
          probe.style.color = `var(--${name})`
          return getComputedStyle(probe).color})"""))
    assert (ground < .1) == (scheme == 'dark')
    assert all((max(ink, paper) + .05) / (min(ink, paper) + .05) >= 4.5
               for ink in inks for paper in (ground, card))


def test_the_keyboard_reaches_the_slider_and_the_rows(browser: Browser) -> None:
    browser.shows('Commit latency')
    reached = []
    for _ in range(2):
        browser.press('Tab')
        reached.append(browser.value('document.activeElement.ariaLabel'))
    assert reached == ['Show another point in time', 'Partition table']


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
    wait_for(lambda: 'neo_last_transaction' in pages.get('metrics')[1], 'it is told what is new')
    status, text = pages.get('metrics')
    assert status == 200 and 'neo_running 1\n' in text and 'process_cpu_seconds_total' in text
    found = pages.status()
    assert found['summary']['cluster'] == 'test' and len(found['nodes']) >= 5
    db = ZODB.DB(pages.cluster.client(slow_after=1e-9))
    with db.transaction('<i>slow</i>') as connection:
        connection.root()['new'] = 1
    slow = wait_for(lambda: pages.status()['slow'], 'it is told what was slow')
    assert '<i>slow</i>' in [it['description'] for it in slow]
    db.close()
    busy = wait_for(lambda: pages.status()['activity'], 'it is told how busy the cluster is')
    assert len(busy['storages']) == 3
    assert 'neo_storage_commit_duration_seconds_count{node="S3"}' in pages.get('metrics')[1]
    assert pages.get('nothing')[0] == 404
