"""The model of a command: one class, with its help, arguments, risks, preview, action and output.

    class SetReplicas(ClusterCommand):
        name = 'set replicas'
        help = 'the number of extra copies of each partition'
        destroys = 'copies, if the number is lowered'

        replicas: int = argument(type=number, metavar='N')

        def risks(self) -> Iterator[Risk]: …
        def run(self) -> Output: …

`runner.py` calls the methods in their order, and `neo/scripts/neoctl_table.py` lists the classes.
"""
from argparse import Namespace
from collections.abc import Callable, Collection, Iterable
from contextlib import ExitStack
from typing import Any, ClassVar, NamedTuple

from ...cli.confirmation import Unasked
from ...cli.effects import HARMLESS, SHOWS
from ...cluster.monitoring import summary
from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeKind
from .arguments import Argument
from .connection import Connection


class Misused(Exception):
    """The command line makes no sense.  neoctl exits with 2."""


class Risk(NamedTuple):
    """`loss` describes what would be destroyed, or returns ''.  The rest is for the guard."""
    loss: Callable[[DescribeCluster.Answer], str]
    question: str | None = None
    unasked: Unasked = 'count down'


class Result(NamedTuple):
    """The output for --json and for people, and the exit status."""
    data: Any
    lines: Iterable[str]
    status: int = 0
    indent: int | None = 2


Output = Result | str | None    # a string is a message


def _attributes(classes: Iterable[type]) -> set[str]:
    """Return the names that these classes define, or only declare."""
    names: set[str] = set()
    for cls in classes:
        names.update(vars(cls), getattr(cls, '__annotations__', ()))
    return names


class Command:
    """A command that needs no admin node.  If it destroys something, it calls the guard itself."""
    name: ClassVar[str]
    help: ClassVar[str]                     # its first sentence is in the list of commands
    details: ClassVar[str] = ''             # more for its own --help, and for the reference
    destroys: ClassVar[str] = HARMLESS      # what is at risk; such a command gets -n and -y
    dry_run_help: ClassVar[str] = SHOWS
    reads_settings: ClassVar[bool] = False  # it takes the general options, such as -f
    node_kinds: ClassVar[Collection[NodeKind]] = (NodeKind.STORAGE,)    # that its arguments name
    arguments: ClassVar[dict[str, Argument]] = {}       # collected from the fields

    general_options: Namespace              # -a, -f and the like
    is_json: bool
    yes: bool
    dry_run: bool                           # a harmless command may declare it as an argument

    def __init_subclass__(cls) -> None:
        declared = {field: value for field, value in vars(cls).items()
                    if isinstance(value, Argument)}
        reserved = _attributes(cls.__mro__[1:]) - {*cls.arguments, 'dry_run'}
        if hidden := declared.keys() & reserved:
            raise TypeError('%s: rename the argument %s' % (cls.__name__, ', '.join(hidden)))
        cls.arguments = {**cls.arguments, **declared}

    def __init__(self, options: Namespace) -> None:
        self.general_options = options
        self.is_json = getattr(options, 'json', False)
        self.dry_run = getattr(options, 'dry_run', False)
        self.yes = getattr(options, 'yes', False)
        for field in self.arguments:
            setattr(self, field, getattr(options, field, None))

    def only_prints(self) -> bool:
        """Return whether the output is all that this run is for, so that it fails without it."""
        return self.dry_run

    def run(self) -> Output:
        """Do the work.  Exit status 0 must mean that it is complete."""
        raise NotImplementedError


class ClusterCommand(Command):
    """A command that goes through an admin node.  With -n, `preview` replaces `run`.

    Unless it is `read_only`, the cluster must be the one that the configuration file describes.
    """
    reads_settings = True
    read_only: ClassVar[bool] = False

    # These are set by the runner.
    cluster: Connection
    cleanup: ExitStack                      # is closed after `preview` or `run`
    was_guarded = False                     # the guard has shown the loss of the last risk

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        has_risks = cls.risks is not ClusterCommand.risks
        if bool(cls.destroys) != has_risks:
            raise TypeError('%s needs both `destroys` and `risks`, or neither' % cls.__name__)

    def prepare(self) -> None:
        """Check the arguments, look up the nodes that they name, and find what the rest needs."""

    def risks(self) -> Iterable[Risk]:
        """Yield each risk for the guard.  The generator continues once the guard has passed it."""
        return ()

    def preview(self) -> Output:
        """Show what would happen, and change nothing.  By default, that is the first loss."""
        risk = next(iter(self.risks()), None)
        loss = risk.loss(self.cluster.describe()) if risk else ''
        return loss or 'nothing would be lost'

    def node_id(self, id_or_name: str) -> str:
        """Look up a node of one of the `node_kinds`.  Raises Nothing."""
        return summary.id_of(id_or_name, self.cluster.first_description, self.node_kinds)


class Query(ClusterCommand):
    """A command that only prints."""
    read_only = True

    def only_prints(self) -> bool:
        return True


class Print(Query):
    """A query that shows a part of the cluster's description."""

    def data(self, description: DescribeCluster.Answer) -> Any:
        """Return the output for --json."""
        raise NotImplementedError

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        raise NotImplementedError

    def run(self) -> Output:
        description = self.cluster.describe()
        if description.primary is None:
            raise summary.Nothing(description.reason)
        if self.is_json:
            return Result(self.data(description), [])
        return Result(None, self.lines(description))
