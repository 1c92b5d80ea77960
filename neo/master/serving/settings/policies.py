"""The interface of the parts that carry out policies (docs/design/policies.md)."""
from typing import Protocol

from ....protocol.types import PolicyStatus


class PolicyPart(Protocol):
    """Carries out one policy during a term.  It sets no timer while the policy is off."""

    def table_changed(self) -> None:
        """Reconsider: a table was committed, or the cluster has begun to serve."""

    def status(self) -> PolicyStatus | None:
        """Return what the policy is doing, and will do next."""
