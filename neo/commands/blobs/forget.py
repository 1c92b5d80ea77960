"""`neoctl blobs forget` (docs/design/buckets.md, "Forgotten prefixes")."""
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import forgotten_buckets, location_of, parse_endpoint, parse_url
from ...configuration.command_line import typed
from ...protocol.packets import ForgetBucket
from ...protocol.types import BlobSettings, Bucket
from ..base.arguments import argument, flag
from ..base.command import ClusterCommand, Output, Result, Risk
from ..base.connection import storage_errors
from .common import blob_settings, counter, loss_data, loss_text, scanning

if TYPE_CHECKING:
    from ...jobs.blob_upkeep.losses import Loss


class BlobsForget(ClusterCommand):
    name = 'blobs forget'
    help = ('declare a prefix gone for good, so that the cluster, backups and migrations stop'
            ' contacting it. This deletes nothing')
    destroys = 'access to the blobs in that prefix'
    dry_run_help = 'only count the affected blobs'

    store: tuple[str, str] = argument(metavar='s3://BUCKET/PREFIX', type=typed(parse_url),
                                      help='a prefix that gets no new blobs, and cannot be read')
    endpoint: str | None = argument(
        '--endpoint', metavar='URL', type=typed(parse_endpoint),
        help='address of its store, if the cluster has that prefix in several')
    undo: bool = flag('--undo', help='use the prefix again')
    force: bool = flag(
        '--force', help='take errors of the store or of the credentials as a sign that it is gone')

    bucket: Bucket
    loss: 'Loss'
    evidence = ''                       # that the prefix is gone; empty if it is not forgotten now

    def prepare(self) -> None:
        from ...jobs.blob_upkeep.losses import loss_of
        self.cleanup.enter_context(storage_errors())
        description = self.cluster.describe()
        settings = blob_settings(description)
        self.bucket = self._named_bucket(settings)
        self._send(dry_run=True)        # the primary may refuse, before the long part
        with scanning(self.cluster, description) as (storage, line):
            self.loss = loss_of(storage.internals, self.bucket.id, counter(line))
        if not self.undo and self.bucket not in forgotten_buckets(settings):
            self.evidence = self._why_gone()

    def risks(self) -> Iterator[Risk]:
        if self.evidence and not self.yes:
            yield Risk(lambda _: '; '.join(self._findings()), 'Is it gone for good?')
            self._why_gone()            # the store may be back by now

    def preview(self) -> Output:
        return self._result(dry_run=True)

    def run(self) -> Output:
        return self._result(dry_run=False)

    def _result(self, dry_run: bool) -> Result:
        message = self._send(dry_run)
        data = {**loss_data(self.bucket, self.loss), 'dry_run': dry_run, 'message': message}
        return Result(data, [*self._findings(), message])

    def _send(self, dry_run: bool) -> str:
        return self.cluster.ask(ForgetBucket(self.bucket, self.undo, dry_run)).message

    def _findings(self) -> list[str]:
        contents = 'the cluster has %s there' % loss_text(loss_data(self.bucket, self.loss))
        return [self.evidence, contents] if self.evidence else [contents]

    def _why_gone(self) -> str:
        """Raises Nothing if the prefix may still exist."""
        from ...jobs.blob_upkeep.absence import why_gone
        return why_gone(self.bucket, self.loss, self.cluster.timeout, self.force)

    def _named_bucket(self, settings: BlobSettings) -> Bucket:
        namesakes = [bucket for bucket in settings.buckets
                     if (bucket.name, bucket.prefix) == self.store]
        for bucket in namesakes:
            if bucket.endpoint == (self.endpoint or ''):
                return bucket
        if self.endpoint or not namesakes:
            raise Nothing('this cluster does not use that prefix. It has %s'
                          % (', '.join(map(location_of, settings.buckets)) or 'none'))
        if len(namesakes) > 1:
            raise Nothing('this cluster has %s: choose one with --endpoint'
                          % ' and '.join(map(location_of, namesakes)))
        return namesakes[0]
