"""Takes the machines from the old CA to that of a recovered directory (docs/design/setup.md)."""
from base64 import b64encode
from typing import Protocol

from ...cli.confirmation import Flags, guard
from ...configuration.certificates import authority_names
from ...configuration.conf_syntax import UsageError
from ..bundles import ancestry, changeover, writing
from ..bundles.layout import Site
from . import target


class Options(Flags, Protocol):
    """Those options of `neoctl deploy` that matter here."""
    withdraw_ca: bool
    downgrade: bool
    old_copy: bool


def change_over(site: Site, facts: target.Facts, options: Options) -> bool:
    """Bring the certificates of all machines that answer to the directory's phase, and with
    --withdraw-ca to the last one.  Nothing restarts, so a machine that is down delays nothing.
    Return whether the machines were changed."""
    state = changeover.read(site.out)
    members = target.members_of(site, facts)
    if options.withdraw_ca and not state.old_ca:
        raise UsageError('%s has no old CA to withdraw: see "Replace a lost or stolen directory" in'
                         ' docs/security.md' % site.out)
    withdraws = options.withdraw_ca and state.trusts_old_ca
    if withdraws:
        _confirm(site, facts, options)
    if options.dry_run or not state.old_ca:
        return False
    wanted = authority_names(changeover.trusted(site.out))
    both = wanted | authority_names(state.old_ca)
    is_behind = any(authority_names(found['ca']) & both != wanted for found in members.values())
    if not (options.withdraw_ca or is_behind):
        return False
    if options.old_copy and target.hosts_ahead(site, facts):    # it is about to become current
        guard(options, site.layout.name, ancestry.UNDONE % site.out)
    _distribute(site, members, options)
    if withdraws:
        state.old_files = {}
        state.save(site.out)
        _distribute(site, members, options)
        state.trusts_old_ca = False
        state.save(site.out)
        _distribute(site, members, options)
    if options.withdraw_ca and members:
        print('The old CA is withdrawn on %s. Install %s again, so that applications no longer'
              ' trust it' % (', '.join(machine.host for machine in members),
                             writing.bundle_path(site.out, None)), flush=True)
    if state.is_stolen and not state.trusts_old_ca:
        print("The thief's open connections last until a deployment to all machines has finished",
              flush=True)
    return True


def _confirm(site: Site, facts: target.Facts, options: Options) -> None:
    reached = {machine.host for machine in facts}
    hosts = {*site.layout.hosts, *changeover.read(site.out).read}       # also removed ones
    affected = ['applications', *sorted(hosts - reached)]
    if site.layout.other_site:
        affected.append('the second site')
    risk = ('the nodes would refuse all certificates of the old CA. Unless they have their new'
            ' bundles, this cuts off: ' + ', '.join(affected))
    if options.dry_run:
        print('warning: ' + risk, flush=True)
    else:
        guard(options, site.layout.name, risk, 'Withdraw the old CA?', 'refuse')


def _distribute(site: Site, members: target.Facts, options: Options) -> None:
    layout, out = site
    bundles, are_new = target.bundles_for(site, members, options.downgrade, options.old_copy)
    if are_new:
        writing.save(layout, out, out.resolve(), bundles)
    is_stolen = changeover.read(out).is_stolen
    wanted = authority_names(changeover.trusted(out))
    for machine, found in members.items():
        if found['ca'] is None:         # its installation has only begun
            continue
        must_restart = is_stolen and not authority_names(found['ca']) <= wanted
        packed = b64encode(bundles[machine.host].packed()).decode()
        machine.ask('install_certificates', packed, must_restart, str(out))


def remind(site: Site) -> None:
    if changeover.read(site.out).trusts_old_ca:
        options = ' --withdraw-ca' + writing.directory_option(site.out)
        print('The old CA is still trusted, and its certificates cannot be revoked. Install %s for'
              ' all applications, and then run `neoctl deploy%s`'
              % (writing.bundle_path(site.out, None), options))
