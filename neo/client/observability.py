"""Adds neo.client.prometheus to plone.observability's `@@metrics`, through observability.zcml."""
from collections.abc import Iterator

from plone.observability.metric import Metric

from .prometheus import Collector


class Provider:
    """An IMetricProvider."""

    name = 'neo'
    scope = 'instance'

    def __init__(self, context: object) -> None:
        self.context = context

    def collect(self) -> Iterator[Metric]:
        for family in Collector().collect():
            # Its formatter declares each name by itself: the series of a histogram are counters,
            # and those of one name have to follow each other.
            kind = 'gauge' if family.type == 'gauge' else 'counter'
            for sample in sorted(family.samples, key=lambda sample: sample.name):
                yield Metric(sample.name, sample.value, kind, self.scope, family.documentation,
                             sample.labels)
