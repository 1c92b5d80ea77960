"""Lets mypy check that the real objects satisfy the Protocols of the client's parts.  The modules
that connect them are untyped, so nothing is checked there."""
from neo.client.blobs.import_uploads import Source
from neo.client.blobs.imports import ForeignBlob
from neo.client.cache.cache_refresh import CacheOwner
from neo.client.commit.finish import Finishing
from neo.client.core.client import Client
from neo.client.core.holds import Holder
from neo.client.core.links import Reporter
from neo.client.core.sites.in_doubt import InDoubt
from neo.client.core.sites.moving import Mover
from neo.client.importing.import_batch import Importer
from neo.client.load.prefetch import Prefetcher


def roles(client: Client) -> tuple[Importer, Holder, Reporter, CacheOwner, Prefetcher, Mover]:
    return client, client, client, client, client, client


def others(finishing: Finishing, blob: ForeignBlob) -> tuple[InDoubt, Source]:
    return finishing, blob
