"""`neoctl restore` within the backup job of an installation: in place, or into a new cluster.
Questions reach the operator through cli/job_pipe.py."""
import time
from dataclasses import replace

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ..backup.location import InBucket
from ..cli.job_pipe import NeedsOperator, ask
from ..cluster.formatting import printable
from ..cluster.ids import tid_text
from ..configuration.conf_syntax import UsageError
from ..copying.patience import SEE_LOGS, GaveUp
from ..history.errors import MigrationError, reason
from .advice import offer_text
from .dialog import RestoreDialog
from .generations import Generations
from .in_place.fetched_backup import separate_clusters
from .new_cluster import NewCluster
from .overview import listing
from .places import place_at
from .procedure import Plan, execute, plan
from .resolve import Offer


class InstallationRestore(RestoreDialog):

    def run(self, accepted: str | None) -> None:
        """`accepted` is the risk with which an earlier run of the job has exited."""
        place = place_at(self._location, self._backups.access)
        if not separate_clusters(place, self.show, self._request.is_preview):
            return
        if self._request.in_place:
            self._in_place()
        else:
            self._into_new_cluster(accepted)

    def _check_wanted(self) -> None:
        """An empty question only shows that neoctl is still there.  Otherwise, Ctrl-C would leave
        this job waiting, and its machine locked."""
        ask([])

    def _into_new_cluster(self, accepted: str | None) -> None:
        assert isinstance(self._location, InBucket)
        generations = Generations(self._location)
        if self._request.is_preview:
            self._list(generations)
        if self._request.source is None:
            source = generations.latest(self._backups.access, self.show,
                                        self._copier.wanted.may_need_earlier_clusters)
        else:
            source = generations.named(self._request.source)
        chosen = self._copier.choose(source.url)
        point = chosen.point if isinstance(chosen, Offer) else chosen
        target = NewCluster(self._copier, self._connect, self._admin, generations,
                            self._has_other_site)
        planned = plan(point, target)
        if isinstance(chosen, Offer):
            offer = 'This restores the last commit instead, because ' + offer_text(chosen)
            planned = replace(planned, risks=(offer, *planned.risks))
        url = point.backup.location
        if self._request.is_preview:
            for line in *planned.risks, 'would restore %s from %s' % (tid_text(point.tid), url):
                self.show(line)
            return

        try:
            with self._watch.guarding():
                report = execute(planned, lambda plan: self._check_accepted(plan, target, accepted))
        except GaveUp as error:
            raise UsageError('the restore of %s has not finished, because %s. Keep the applications'
                             ' stopped. %s' % (url, error, SEE_LOGS)) from error
        except (MigrationError, POSError, TransientError, OSError) as error:
            self.show(reason(error))
            raise UsageError('the restore of %s has not finished. Keep the applications stopped,'
                             ' and repeat this command: it takes --at, --branch, --lost-blobs and'
                             ' --lost-store too' % url) from error
        self.show(report.result)
        if url != target.recovery.own.url:
            self.show('Backups now go to %s. Nothing in %s expires any more: delete it once the new'
                      ' backup is complete, and you no longer need its points in time'
                      % (target.recovery.own.url, url))
        self.show('Next, start the applications')

    def _list(self, generations: Generations) -> None:
        for generation in generations.written:
            self.show('%s:' % generation.url)
            is_last = generation is generations.written[-1]
            try:
                for line in listing(self._backups, generation.url, time.time(), is_last):
                    self.show(line)
            except (MigrationError, POSError, OSError) as error:
                self.show(reason(error))

    def _check_accepted(self, plan: Plan, target: NewCluster, accepted: str | None) -> None:
        """neoctl asks after this job has exited, and repeats it with the risk that was accepted."""
        risk = '. '.join(plan.risks)
        if printable(risk) != accepted:
            for line in target.recovery.portrait.splitlines():  # it ages, so it is no part of that
                self.show(line)
            raise NeedsOperator(risk)
