"""How the backup job talks to the `neoctl` that runs it.  The two may be of different releases."""
import json
import sys

NEEDS_OPERATOR = 3              # an exit status of the job
RESULT = 'backup job: '         # begins the last line of a job that has not succeeded
QUESTION = 'backup job asks: '  # begins a line after which the job waits for its input
CONSENT = 'yes\n'

# The loss, and some lines about the cluster.  It is empty while the job waits for the applications.
Question = list[str]


class NeedsOperator(Exception):
    """The job exits with NEEDS_OPERATOR."""


def ask(question: Question) -> None:
    """Return if the operator agrees.  Otherwise, neoctl exits and closes the input."""
    print(QUESTION + json.dumps(question), flush=True)
    if sys.stdin.readline() != CONSENT:
        raise KeyboardInterrupt
