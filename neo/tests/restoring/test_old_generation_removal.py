"""Removing an old backup in a bucket."""
from contextlib import closing

import pytest

from ...backup.access import Access, medium_at
from ...backup.location import Location
from ...backup.retention.removal import files_of
from ...backup.store.errors import BackupError
from ...cluster.table.blob_settings import url_of
from ...restoring.places import place_at
from ..buckets import new_prefix
from ..locations import located
from .test_old_backup_removal import LATER, LOST, NEW, back_up, removal_of


@pytest.mark.release
def test_in_a_bucket_only_earlier_generations_go() -> None:
    def keys(location: Location) -> set[str]:
        with closing(medium_at(location, prefix.endpoint)) as medium:
            return {file.name for file in medium.files(recursive=True)}

    prefix = new_prefix()
    access = Access(endpoint=prefix.endpoint)
    place = located(url_of(prefix))
    old, own, later = ['%d-%s' % (number, id[:4].hex()) for number, id in
                       enumerate([LOST, NEW, LATER], 1)]
    back_up(place.child(old), LOST, 1, 2, access=access)
    back_up(place.child(own), NEW, 3, access=access)
    with pytest.raises(BackupError, match='is not an old backup'):
        removal_of(place, own, access).loss()
    with access.opened(place.child(old)) as directory, directory.reading():
        with pytest.raises(BackupError, match='is using'):
            removal_of(place, old, access).run(print)

    with access.opened(place.child(old)) as directory, directory.reading():
        # The removal must keep its own leases until the end.
        assert not any('leases' in file.name for file in files_of(directory.medium))

    before = keys(place.child(own))
    removal_of(place, old, access).run(print)
    assert keys(place) == {'%s/%s' % (own, key) for key in before}

    back_up(place.child(later), LATER, 4, access=access)
    with pytest.raises(BackupError, match='is not an old backup'):
        removal_of(place, later, access).loss()

    replaced = place.child('replaced-' + LATER[:4].hex())
    for other in replaced, place.child('dumps'):
        back_up(other, LATER, 1, access=access)
    found = place_at(place, access).left_behind(place.child(later))
    assert list(filter(keys, found)) == [place.child(own), replaced]
