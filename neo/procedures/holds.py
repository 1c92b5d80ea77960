"""`neoctl print holds`, `neoctl retire` and `neoctl resume`."""
import time
from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from ..cluster.ids import LAST_BACKUP, time_of, utc
from ..cluster.monitoring.summary import Data, Nothing
from ..cluster.table.blob_settings import url_of
from ..protocol.limits import RECENT_CONTACT, HoldLimits
from ..protocol.packets import DescribeHolds, ResumePolicies, RetireHolder, SetDeletion
from ..protocol.types import HolderInfo, HoldKind, Policies
from ..runtime.ask import NoAnswer
from .call import Call, Result, Risk
from .waiting import answer_when_ready

if TYPE_CHECKING:               # only a cluster with buckets needs the client
    from .blobs.unpinning import FoundPin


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


def describe(call: Call) -> Result:
    holders, problems = _survey(call)
    found = [_data(holder) for holder in holders]
    lines = [*map(_line, found), *problems] or ['no standby or backup is registered']
    return Result({'holds': found, 'problems': problems}, lines, int(bool(problems)))


def _survey(call: Call) -> tuple[list[Holder], list[str]]:
    """Return the holders, and why the pins of some buckets are missing from them."""
    registered, description = call.ask(DescribeHolds()).holders, call.describe()
    if description.table is None:
        raise Nothing(description.reason)
    if not Policies.of(description.table.policies).blobs.buckets:
        return [Holder(info, []) for info in registered], []
    from .blobs.unpinning import find_pins
    listed, problems = find_pins(description, call.options.timeout)
    pins = {name: [pin for pin in found if pin.is_removable] for name, found in listed.items()}
    staying = {name: tuple([url_of(pin.bucket) for pin in found if not pin.is_removable])
               for name, found in listed.items()}
    claims = Counter(info.pin for info in registered)       # a disputed pin is listed by itself
    undisputed = [info if claims[info.pin] == 1 else info._replace(pin='') for info in registered]
    holders = [Holder(info, pins.pop(info.pin, []), stays_in=staying.get(info.pin, ()))
               for info in undisputed]
    for name, found in pins.items():
        if not any(pin.is_owned for pin in found):
            continue
        kind = HoldKind.BACKUP if found[0].is_of_backup else HoldKind.STANDBY
        info = HolderInfo(kind, name, found[0].pin.holder, 0, 0, 0, 0, name)
        holders.append(Holder(info, found, is_registered=False, stays_in=staying[name]))
    return holders, problems


# -- print holds ----------------------------------------------------------------------------------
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
    return ' | '.join([
        data['name'], data['kind'], data['id'],
        'last contact ' + (data['last_contact'] or 'unknown'),
        'copied up to ' + data['copied']['time'] if data['copied'] else 'no progress reported',
        'keeps ' + ('; '.join(keeps) or 'nothing')])


# -- retire ---------------------------------------------------------------------------------------
def survey_retire(call: Call) -> Iterator[Risk]:
    call.found = holder = _choose(call)
    if not (call.options.yes or call.options.dry_run):
        try:
            plan = _retirement(holder, call, dry_run=True)
        except NoAnswer as refusal:     # its advice must not add a -n that nobody has typed
            raise NoAnswer(str(refusal).replace(' -n --force', ' --force')) from refusal
        yield Risk(lambda _: plan, 'Retire it?',
                   'count down' if holder.info.until or holder.pins else 'proceed')
        call.found = _choose(call)
        if holder.identity != call.found.identity:
            raise Nothing('the holds have changed meanwhile: repeat the command')


def retire(call: Call) -> str:
    # First the primary, or a worker would write a standby's pin again.
    text = _retirement(call.found, call, call.options.dry_run)
    if not call.options.dry_run:
        for found in call.found.pins:
            found.remove(call.options.timeout)
    return text


def _choose(call: Call) -> Holder:
    """Return the holder that the operator means.  Raises Nothing unless its pins can be removed."""
    holders, problems = _survey(call)
    name = call.options.holder
    matches = _named(holders, name)
    if len(matches) > 1:
        raise Nothing('%d standbys or backups are named %s: give one of the ids %s' % (
            len(matches), name, ', '.join([holder.info.id for holder in matches])))
    if problems and (not matches or matches[0].info.pin):
        raise Nothing('nothing was changed: ' + problems[0])
    if not matches:
        raise Nothing('no standby or backup is named %s: see `neoctl print holds`' % name)
    holder = matches[0]
    is_recent = time.time() - holder.contact < RECENT_CONTACT * HoldLimits().backup
    if is_recent and not holder.info.contact and not call.options.force:  # else the primary decides
        arguments = holder.info.id + ' -n' * call.options.dry_run
        raise Nothing('the pin of %s was written at %s, and may still be in use. If its holder is'
                      ' gone for good, run `neoctl retire %s --force`'
                      % (holder.info.name, utc(holder.contact), arguments))
    return holder


def _named(holders: list[Holder], name: str) -> list[Holder]:
    by_id = [holder for holder in holders if name in (holder.info.id, holder.info.pin)]
    by_name = [holder for holder in holders if holder.info.name in (name, name.rstrip('/'))]
    by_path = [holder for holder in holders if name.startswith('/')
               and holder.info.name.endswith(':' + name.rstrip('/'))]
    return by_id or by_name or by_path


def _retirement(holder: Holder, call: Call, dry_run: bool) -> str:
    """Send the request to the primary, and return all its effects in words."""
    info = holder.info
    text = '%s %s retired' % (info.name, 'would be' if dry_run else 'is')
    if holder.is_registered:
        request = RetireHolder(info.id, call.options.force, dry_run)
        text = answer_when_ready(call.ask, request).message
    else:                       # it changes nothing, but needs an operator and a writable cluster
        call.ask(SetDeletion(None, None, None))
    if holder.pins:
        losers = 'all its restore points' if info.kind == HoldKind.BACKUP else 'that cluster'
        text += '. Its pin in %s ends: %s may lose the blobs that this cluster no longer needs' % (
            ', '.join([url_of(found.bucket) for found in holder.pins]), losers)
    if holder.stays_in:
        text += ('. It still keeps the objects in %s. Once the active site owns that prefix, run'
                 ' `neoctl retire %s --force` there' % (', '.join(holder.stays_in), info.pin))
    return text


# -- resume ---------------------------------------------------------------------------------------
def survey_resume(call: Call) -> Iterator[Risk]:
    if not (call.options.yes or call.options.dry_run):
        plan = answer_when_ready(call.ask, ResumePolicies(True, None, call.options.accept_data))
        if plan.changes:
            yield Risk(lambda _: plan.message, 'Resume?')
        call.found = plan.plan


def resume(call: Call) -> str:
    request = ResumePolicies(call.options.dry_run, call.found, call.options.accept_data)
    return str(answer_when_ready(call.ask, request).message)
