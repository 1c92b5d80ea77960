"""Running one algorithm of a copy without a job, so that a test can choose its sides."""
from typing import Any


def carry_out(transfer: Any) -> None:
    with transfer:
        transfer.transfer()
        transfer.check()
        transfer.check_alone()
        transfer.finish()
