"""The location of a backup, for tests that call the code below the programs."""
from ..backup.location import Location, parse_location


def located(place: object) -> Location:
    """`place` is a path or a URL."""
    return parse_location(str(place))
