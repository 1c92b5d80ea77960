"""`neoctl print holds`, `retire` and `release`: what standbys and backups keep from removal."""
import time
from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from ..cluster.ids import LAST_BACKUP, time_of, utc
from ..cluster.monitoring.summary import Data, Nothing
from ..cluster.table.blob_settings import url_of
from ..cluster.table.policies import removes_history
from ..protocol.limits import RECENT_CONTACT, HoldLimits
from ..protocol.packets import (DescribeCluster, DescribeHolds, ReleaseHold, RetireHolder,
                                SetDeletion)
from ..protocol.types import HolderInfo, HoldKind, Policies
from ..runtime.ask import NoAnswer
from .base.arguments import argument, flag, id_or_name
from .base.command import ClusterCommand, Output, Query, Result, Risk
from .base.connection import Connection
from .base.losses import table_of
from .blobs.common import blob_settings

if TYPE_CHECKING:
    from ..jobs.blob_upkeep.found_pins import FoundPin


class Holder(NamedTuple):
    """A standby or backup, with its pins.  Unless it `is_registered`, only those show it."""
    info: HolderInfo
    pins: list['FoundPin']
    is_registered: bool = True
    stays_in: tuple[str, ...] = ()      # the prefixes in which this cluster cannot remove its pin

    @property
    def contact(self) -> float:
        return self.info.contact or max([found.pin.modified for found in self.pins], default=0)

    @property
    def identity(self) -> tuple[object, ...]:
        """What the operator confirms.  Each export takes over the id of the last backup."""
        info = self.info
        made = (info.tid, info.contact) if info.id == LAST_BACKUP else None
        return info.id, info.name, made, [(found.bucket, found.pin.name) for found in self.pins]


def _holders(cluster: Connection) -> tuple[list[Holder], list[str]]:
    """Return the holders, and why the pins of some buckets are missing from them."""
    registered = cluster.ask(DescribeHolds()).holders
    description = cluster.describe()
    if description.table is None:
        raise Nothing(description.reason)
    if not Policies.of(description.table.policies).blobs.buckets:
        return [Holder(info, []) for info in registered], []
    from ..jobs.blob_upkeep.found_pins import find_pins
    listed, problems = find_pins(description, blob_settings(description), cluster.timeout)
    claims = Counter(info.pin for info in registered)
    holders = []
    for info in registered:
        if claims[info.pin] > 1:        # a disputed pin is listed by itself
            info = info._replace(pin='')
        holders.append(_holder(info, listed.pop(info.pin, []), is_registered=True))
    for name, pins in listed.items():
        removable = [found for found in pins if found.is_removable]
        if any(found.is_owned for found in removable):
            kind = HoldKind.BACKUP if removable[0].is_of_backup else HoldKind.STANDBY
            info = HolderInfo(kind, name, removable[0].pin.holder, 0, 0, 0, 0, name)
            holders.append(_holder(info, pins, is_registered=False))
    return holders, problems


def _holder(info: HolderInfo, pins: list['FoundPin'], is_registered: bool) -> Holder:
    removable = [found for found in pins if found.is_removable]
    stays_in = tuple(url_of(found.bucket) for found in pins if not found.is_removable)
    return Holder(info, removable, is_registered, stays_in)


class PrintHolds(Query):
    name = 'print holds'
    help = 'each standby and backup, what it keeps from being removed, and until when'
    details = """The deadline of a hold advances with its holder. A standby also holds for its own
        backups: list those at its site."""

    def run(self) -> Output:
        holders, problems = _holders(self.cluster)
        found = [_data(holder) for holder in holders]
        lines = [*map(_line, found), *problems] or ['no standby or backup is registered']
        return Result({'holds': found, 'problems': problems}, lines, int(bool(problems)))


def _data(holder: Holder) -> Data:
    def point(tid: int) -> Data:
        return {'tid': '%#018x' % tid, 'time': utc(time_of(tid)) if tid else None}
    info = holder.info
    return {'name': info.name, 'kind': HoldKind(info.kind).name.lower(), 'id': info.id,
            'last_contact': utc(holder.contact) if holder.contact else None,
            'copied': point(info.copied) if info.copied else None,
            'history': {**point(info.tid), 'until': utc(info.until)} if info.until else None,
            'pins': [{'name': found.pin.name, 'url': url_of(found.bucket)}
                     for found in holder.pins]}


def _line(data: Data) -> str:
    keeps = ['objects in %s, until it is retired' % pin['url'] for pin in data['pins']]
    if history := data['history']:
        since = 'the history after ' + history['time'] if history['time'] else 'all history'
        keeps.insert(0, '%s, until %s' % (since, history['until']))
    contact = 'last contact ' + (data['last_contact'] or 'unknown')
    progress = 'no progress reported'
    if data['copied']:
        progress = 'copied up to ' + data['copied']['time']
    kept = 'keeps ' + ('; '.join(keeps) or 'nothing')
    return ' | '.join([data['name'], data['kind'], data['id'], contact, progress, kept])


class Retire(ClusterCommand):
    name = 'retire'
    help = 'end the holds and pins of a standby or backup that is no longer used'
    details = """Packs may then remove what the holder has not copied. If it has a pin, it may lose
        blobs, also in its existing restore points. Alerts about that backup's check end, and after
        an outage the cluster no longer waits to learn whether that standby has taken over.

        Stop the holder first, or it registers again. Refused for a standby that was heard from
        within a day, and a backup or pin within 60 hours. NAME can also be a pin or a backup's
        path. Removing a pin needs the bucket's credentials; a site's pin stays while another
        cluster owns the prefix."""
    destroys = 'history and blobs that only the holder needs'
    dry_run_help = 'only show what would end'

    holder_name: str = argument(type=id_or_name, metavar='NAME',
                                help='its name or id in `print holds`')
    force: bool = flag('--force', help='even if it was heard from recently')

    holder: Holder

    def prepare(self) -> None:
        self.holder = self._find_holder()

    def risks(self) -> Iterator[Risk]:
        if self.yes:
            return
        shown = self.holder
        try:
            plan = self._send(dry_run=True)
        except NoAnswer as refusal:     # its advice must not add a -n that nobody has typed
            raise NoAnswer(str(refusal).replace(' -n --force', ' --force')) from refusal
        keeps_data = shown.info.until or shown.pins
        yield Risk(lambda _: plan, 'Retire it?', 'count down' if keeps_data else 'proceed')
        self.holder = self._find_holder()
        if self.holder.identity != shown.identity:
            raise Nothing('the holds have changed meanwhile: repeat the command')

    def preview(self) -> Output:
        return self._send(dry_run=True)

    def run(self) -> Output:
        # First the primary, or a worker would write a standby's pin again.
        text = self._send(dry_run=False)
        for found in self.holder.pins:
            found.remove(self.cluster.timeout)
        return text

    def _find_holder(self) -> Holder:
        """Raises Nothing unless the name is clear, and the holder's pins can be removed."""
        holders, problems = _holders(self.cluster)
        name = self.holder_name
        matches = _named(holders, name)
        if len(matches) > 1:
            raise Nothing('%d standbys or backups are named %s: give one of the ids %s' % (
                len(matches), name, ', '.join([holder.info.id for holder in matches])))
        if problems and (not matches or matches[0].info.pin):
            raise Nothing('nothing was changed: ' + problems[0])
        if not matches:
            raise Nothing('no standby or backup is named %s: see `neoctl print holds`' % name)
        holder = matches[0]
        if holder.info.contact or self.force:   # the primary judges a contact that it knows
            return holder
        if time.time() - holder.contact < RECENT_CONTACT * HoldLimits().backup:
            arguments = holder.info.id + (' -n' if self.dry_run else '')
            raise Nothing('the pin of %s was written at %s, and may still be in use. If its holder'
                          ' is gone for good, run `neoctl retire %s --force`'
                          % (holder.info.name, utc(holder.contact), arguments))
        return holder

    def _send(self, dry_run: bool) -> str:
        """Send the request to the primary, and return all its effects in words."""
        holder = self.holder
        info = holder.info
        if holder.is_registered:
            text = self.cluster.ask_when_ready(RetireHolder(info.id, self.force, dry_run)).message
        else:
            # This changes nothing, but needs an operator and a writable cluster.
            self.cluster.ask(SetDeletion(None, None, None))
            text = '%s %s retired' % (info.name, 'would be' if dry_run else 'is')
        if holder.pins:
            urls = ', '.join([url_of(found.bucket) for found in holder.pins])
            losers = 'all its restore points' if info.kind == HoldKind.BACKUP else 'that cluster'
            text += ('. Its pin in %s ends: %s may lose the blobs that this cluster no longer needs'
                     % (urls, losers))
        if holder.stays_in:
            text += ('. It still keeps the objects in %s. Once the active site owns that prefix,'
                     ' run `neoctl retire %s --force` there'
                     % (', '.join(holder.stays_in), info.pin))
        return text


def _named(holders: list[Holder], name: str) -> list[Holder]:
    by_id = [holder for holder in holders if name in (holder.info.id, holder.info.pin)]
    by_name = [holder for holder in holders if holder.info.name in (name, name.rstrip('/'))]
    by_path = [holder for holder in holders if name.startswith('/')
               and holder.info.name.endswith(':' + name.rstrip('/'))]
    return by_id or by_name or by_path


class Release(ClusterCommand):
    name = 'release'
    help = 'let automatic packs pass a backup or a standby that is no longer used'
    details = """Unlike `retire`, it leaves the pins. The most recent backup keeps its hold until
        `release backup`."""
    destroys = 'history that the holder has not copied'

    holder: str = argument(
        type=id_or_name, metavar='backup|KEY',
        help='`backup`, or the id of a backup directory or a standby in `print holds`')

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        if not removes_history(table_of(description).policies):
            return ''
        return 'packs would remove the history that %s has not copied' % self.holder

    def run(self) -> Output:
        return self.cluster.ask(ReleaseHold(self.holder)).message
