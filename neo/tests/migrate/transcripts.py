"""Record what commands print, without the parts that change from run to run."""
import re
from pathlib import Path

from ..commands import run_command
from ..daemons import Cluster

# A progress line, such as "copying  100.0%  7 of 7 transactions  900/s  in 0 s".
PROGRESS = re.compile(r'[a-z ]+  .*\d+ transactions(  |$)')
# Whether a client logs a lost connection, for example, depends on timing.
LOGGED = re.compile(r'TIME[+-]\d\d:\d\d WARNING neo\.client: ')
VARIABLE_PARTS = [
    (r'0x0[1-9a-f][0-9a-f]{14}', 'TID'),
    (r'\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?', 'TIME'),
    (r'(?<=those below )0x[0-9a-f]+', 'OID'),
    (r'(?<=size: about )[^;\n]+', 'SIZE'),
    (r'(?<=last commit: ).+(?= ago)', 'DURATION'),
]


class Transcript:
    """Runs commands in `directory`.  In their arguments, MASTERS stands for those of `cluster`."""

    def __init__(self, directory: Path, cluster: Cluster) -> None:
        self.directory = directory
        self.cluster = cluster
        self.lines: list[str] = []

    def note(self, text: str) -> None:
        self.lines += ['# ' + text, '']

    def run(self, command: str) -> None:
        """Record the command, its stdout, its stderr (marked with `!`) and its exit status."""
        words = command.replace('MASTERS', self.cluster.masters).split()
        done = run_command(*words, cwd=self.directory)
        self.lines.append('$ ' + command)
        self.lines += self._normalize(done.stdout)
        for line in self._normalize(done.stderr):
            if not PROGRESS.match(line) and not LOGGED.match(line):
                self.lines.append('! ' + line)
        self.lines += ['exit %d' % done.returncode, '']

    def _normalize(self, text: str) -> list[str]:
        text = text.replace(str(self.directory), 'DIR')
        text = text.replace(self.cluster.masters, 'MASTERS')
        for pattern, name in VARIABLE_PARTS:
            text = re.sub(pattern, name, text)
        return text.splitlines()
