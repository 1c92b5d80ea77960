"""An operator who types a command on a terminal, and does what it asks for."""
import re
import shlex
import time
from collections.abc import Callable
from datetime import UTC, datetime

from .lab import Lab, wait_until
from .machine import Machine
from .mishaps import expect

DIALOG = '/run/dialog'
KEYBOARD = '/run/keyboard'
PROMPT = '>>> '
EXAMPLE_TIME = "'2026-12-19 22:00 +01:00'"       # as the manual writes it after `--at`


def time_argument(moment: float) -> str:
    return shlex.quote(datetime.fromtimestamp(moment, UTC).strftime('%F %T +00:00'))


def converse(lab: Lab, machine: Machine, command: str,
             stop_applications: Callable[[], object]) -> str:
    """Answer each question with yes, and return the dialog."""
    lab.say('%s# %s' % (machine.name, command))
    began = time.monotonic()
    machine.run('true >%s; rm -f %s; mkfifo %s' % (DIALOG, KEYBOARD, KEYBOARD))
    terminal = machine.start('timeout 600 script -qefc %s %s <>%s >/dev/null'
                             % (shlex.quote(command), DIALOG, KEYBOARD))
    dialog = machine.path(DIALOG)
    has_stopped = False
    answers = 0
    while terminal.poll() is None:
        text = dialog.read_text()
        if 'stop the applications now' in text and not has_stopped:
            stop_applications()
            has_stopped = True
        if text.count('(yes/no)') > answers:
            machine.run('echo yes >' + KEYBOARD)
            answers += 1
        time.sleep(0.2)
    terminal.communicate()
    text = re.sub(r'\n+', '\n' + ' ' * 12, dialog.read_text())
    lab.say('after %.0f s: %s' % (time.monotonic() - began, text))
    expect(not terminal.returncode, 'the command exited with %d' % terminal.returncode)
    return text


def at_python_prompt(lab: Lab, machine: Machine, command: str, keys: str) -> str:
    """Wait for the command's prompt, and press keys that also end it. Return what it has shown."""
    lab.say('%s# %s' % (machine.name, command))
    machine.run('true >%s; rm -f %s; mkfifo %s' % (DIALOG, KEYBOARD, KEYBOARD))
    terminal = machine.start('timeout 600 script -qefc %s %s <>%s >/dev/null'
                             % (shlex.quote(command), DIALOG, KEYBOARD))
    dialog = machine.path(DIALOG)
    wait_until(lambda: expect(PROMPT in dialog.read_text(), 'no prompt:\n' + dialog.read_text()))
    machine.run('printf %%s %s >%s' % (shlex.quote(keys), KEYBOARD))
    terminal.communicate()
    # The prompt draws its line again after each key.
    text = re.sub(r'(?m)^.*(?=%s)|\x1b(\[[\d;?]*\w|[=>])' % PROMPT, '', dialog.read_text())
    lab.say(text)
    expect(not terminal.returncode, 'the prompt exited with %d' % terminal.returncode)
    return text
