"""What the three daemons do alike: options, log, socket, loop; and one line when that fails."""
import faulthandler
import logging
import resource
from contextlib import suppress

from ...cluster.addresses import readable
from ...configuration import advertising, exposure
from ...configuration.options import ADMIN, JSON, UsageError, defaults_of, one_line, read
from ...master.leading.state import StateError
from ...own_version import __version__
from ...protocol.types import NodeKind, Protection
from ...runtime.daemon.database_lock import LockWaiter
from ...runtime.daemon.loop import Loop
from ...runtime.daemon.meter import Meter
from ...runtime.daemon.service_manager import ServiceManager
from ...runtime.network.listening import ListenError
from ...runtime.security.protection import ProtectionError, protection
from ...runtime.security.tls import ACCEPT, CONNECT, ONLY
from ...runtime.system.logs import Log, report
from ...storage.engine.interface import EngineError
from ..arguments import keep_private
from . import metrics, renamed_host, standby
from .certificate_watch import CertificateWatch
from .checks import check_http, check_surroundings


def run_daemon(daemon, description, arguments, check, make, listen=metrics.listen,
               readers=lambda options, secured: None, failed=lambda error: None):
    """Give the exit status.  `check(options)` raises UsageError or EngineError before anything is
    done, and may give a status to leave at once; `make(options, address)` gives the node, once the
    socket is there, and `listen(options, node, loop)` adds others.  `readers(options, secured)` may
    return a Supervisor, before anything is opened.  `failed(error)` is called if a file or a port
    has stopped the node."""
    options = None
    try:
        options = read(daemon, description, arguments)
        for hint in options.settings.hints:
            report('%s: %s' % (daemon, hint), logging.WARNING)
        secured = protection(options.ca, options.cert, options.key, options.secret_file,
                             options.tls or ONLY)
        advertising.complete(options)
        check_http(options)
        if daemon != ADMIN:
            renamed_host.check(options)
        status = check(options)
        if status is None:
            exposure.check(options)
        if options.check_config:
            remarks = check_surroundings(options)
            remarks += doubts(options, secured)
            print('%s: the configuration is valid%s' % (
                daemon, ''.join('; ' + remark for remark in remarks)))
            print(*options.settings.report(defaults_of(options)), sep='\n')
            return 0
        if status is not None:
            return status
        keep_private()
        return _serve(options, make, listen, readers, secured, failed)
    except (UsageError, *ProtectionError) as e:
        status = 2
        reason = e
    except (ListenError, EngineError, StateError) as e:
        failed(e)
        status = 1
        reason = e
    except OSError as e:
        status = 1
        reason = '%s: %s' % (e.filename, e.strerror) if e.filename else e
    if options is not None:
        reason = options.settings.explained(str(reason))
    report('%s: %s' % (daemon, one_line(reason)), logging.ERROR)
    return status


def _serve(options, make, listen, readers, secured, failed):
    # Services are often allowed 1024 open files by default, and as many more as they ask for.
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with suppress(ValueError, OSError):     # not even as it is, if it is above fs.nr_open
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    faulthandler.enable(2)              # a watchdog ends what hangs by SIGABRT: where was that?
    log = Log(options.daemon, options.logfile, options.verbose, options.log_format == JSON)
    supervisor = None
    try:
        supervisor = readers(options, secured)
        loop = Loop(log, certificates=secured)
        loop.on_failure = failed
        try:
            # Before the node: a port in use must not have changed anything.
            bound = loop.listen(*options.bind)
            node = make(options, advertising.address_of(options, bound))
            node.meter = Meter(__version__)
            listen(options, node, loop)
            if supervisor is not None:
                supervisor.attach(loop, node)
        except BaseException:
            loop.close()
            raise
        # Logged by its first turn: who reads that can end this process in order.
        node.log('release %s', __version__)
        if options.advertise:
            node.log('listening on %s', readable(bound))
        node.protection = protection_of(options)
        CertificateWatch(node, secured, advertising.certified_host(options), log,
                         lambda: standby.warnings(options))
        manager = ServiceManager(loop, node)
        if hasattr(node, 'engine'):
            node.engine.gets_on = manager.gets_on
            LockWaiter(loop, node, manager.feed_watchdog).attach()
        return loop.run(node, lambda: _release(node, manager, supervisor))
    finally:
        if supervisor is not None:
            supervisor.close()
        log.close()


def doubts(options, secured):
    """What an operator should know of who may connect."""
    kind = NodeKind[options.daemon.removeprefix('neo').upper()]
    found = [secured.warning(advertising.certified_host(options), kind)] if secured else []
    return [*filter(None, [*found, *standby.warnings(options)])]


def protection_of(options):
    """The same, in a word."""
    if options.ca is not None:
        return {ACCEPT: Protection.ACCEPTS, CONNECT: Protection.CONNECTS}.get(
            options.tls, Protection.TLS)
    if options.secret_file is not None:
        return Protection.SECRET
    return Protection.TRUSTED


def _release(node, manager, supervisor):
    """Close the database of a storage: what its log holds goes to the file, which is then all there
    is to be copied, and may be opened by the next one."""
    manager.stopping()
    if supervisor is not None:
        supervisor.close()
    engine = getattr(node, 'engine', None)
    if engine is not None:
        with suppress(EngineError):
            engine.close()
