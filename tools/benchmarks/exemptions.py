"""The rows that may be worse than with the previous release."""
import tomllib
from pathlib import Path

from neo.tests.releases import PREVIOUS_RELEASE

FILE = Path(__file__).with_name('exemptions.toml')


def exempt_rows(path: Path = FILE, release: str = PREVIOUS_RELEASE) -> set[str]:
    """Return the titles of the rows for which the file gives a reason."""
    reasons = tomllib.loads(path.read_text()).get(release, {})
    return {title for title, reason in reasons.items() if reason.strip()}
