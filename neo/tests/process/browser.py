"""A headless Chromium with one tab, steered by its DevTools protocol through two pipes."""
import json
import os
import signal
import subprocess
from base64 import b64decode
from pathlib import Path
from typing import Any

from ..daemons import wait_for
from ..needs import need_program

KEYS = {'Tab': 9}


class Browser:

    def __init__(self, folder: Path) -> None:
        need_program('chromium')
        # It reads from descriptor 3, writes to 4, and ends when they are closed.
        self._process = subprocess.Popen(
            ['sh', '-c', 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null', 'sh', 'chromium',
             '--headless', '--disable-gpu', '--no-first-run', '--disable-component-update',
             *['--no-sandbox'] * (os.geteuid() == 0), '--disable-sync', '--disable-quic',
             '--disable-dev-shm-usage', '--disable-background-networking', '--hide-scrollbars',
             '--remote-debugging-pipe', '--user-data-dir=%s' % folder],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0,
            start_new_session=True)
        self._unread, self._last = b'', 0
        self._session: dict[str, str] = {}
        tab = self.call('Target.createTarget', url='about:blank')
        self._session = self.call('Target.attachToTarget', **tab, flatten=True)

    def __enter__(self) -> 'Browser':
        return self

    def __exit__(self, *error: object) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def call(self, method: str, **params: Any) -> Any:
        assert self._process.stdin and self._process.stdout
        self._last += 1
        self._process.stdin.write(json.dumps(
            {'id': self._last, 'method': method, 'params': params, **self._session}
        ).encode() + b'\0')
        while True:
            while b'\0' not in self._unread:
                more = self._process.stdout.read(1 << 20)
                assert more, 'Chromium has ended'
                self._unread += more
            text, _, self._unread = self._unread.partition(b'\0')
            message = json.loads(text)
            if message.get('id') == self._last:
                assert 'error' not in message, message
                return message['result']

    def value(self, script: str) -> Any:
        found = self.call('Runtime.evaluate', expression=script, returnByValue=True,
                          awaitPromise=True)
        assert 'exceptionDetails' not in found, found
        return found['result'].get('value')

    def open(self, url: str) -> None:
        self.call('Page.navigate', url=url)

    def reload(self) -> None:
        self.value('window.isOld = true')
        self.call('Page.reload')
        wait_for(lambda: self.value('!window.isOld && document.readyState == "complete"'), 'reload')

    def text(self) -> str:
        """What somebody sees."""
        return ' '.join(self.value('document.body?.innerText ?? ""').split())

    def shows(self, *texts: str) -> str:
        """Wait for that; gives all the text."""
        def shown() -> str:
            seen = self.text()
            return seen if all([it in seen for it in texts]) else ''
        return str(wait_for(shown, 'the page shows %s' % (texts,), interval=.1))

    def resize(self, width: int, scheme: str = 'light', height: int = 900) -> None:
        self.call('Emulation.setDeviceMetricsOverride', width=width, height=height,
                  deviceScaleFactor=1, mobile=False)
        self.call('Emulation.setEmulatedMedia',
                  features=[{'name': 'prefers-color-scheme', 'value': scheme}])

    def press(self, key: str) -> None:
        for kind in 'rawKeyDown', 'keyUp':
            self.call('Input.dispatchKeyEvent', type=kind, key=key, windowsVirtualKeyCode=KEYS[key])

    def picture(self) -> bytes:
        """Of the whole page, as PNG."""
        return b64decode(self.call('Page.captureScreenshot', captureBeyondViewport=True)['data'])
