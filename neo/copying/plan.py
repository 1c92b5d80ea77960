"""What the operator has asked for.  It never changes during a job."""
from dataclasses import dataclass
from enum import Enum, auto


class Verification(Enum):
    NONE = auto()
    READ_BACK = auto()          # checksums of what was copied, and the serials that are served
    FULL = auto()               # everything is read again on both sides


@dataclass(frozen=True)
class Plan:
    history: bool = True        # otherwise, one state
    blobs: bool = True          # otherwise, empty placeholders
    verification: Verification = Verification.READ_BACK
    quick: bool = False         # compare only the end of what an earlier run has copied
    follow: bool = False
    hands_over: bool = False    # the site switches next, so nothing may still write to the source
    refresh: bool = False       # replace all data of a staging copy
    dry_run: bool = False       # of a refresh
    verifies_first: bool = True         # a refresh reads its whole source before it erases
    standby: bool = False       # the copy must be exact, and will follow its source
    lost_blobs: bool = False    # do without what the source has lost
    future: bool = False        # accept ids that are far ahead
    compress: str | None = None
    kept: int = 0               # the target is known to equal the source up to this transaction

    @property
    def checks_oids(self) -> bool:
        """Whether to refuse a source in which an old record names the wrong object."""
        return self.history and self.verification is not Verification.NONE
