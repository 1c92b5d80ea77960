"""The metrics of a Zope with plone.observability, where that is installed."""
from importlib.util import find_spec

from prometheus_client.parser import text_string_to_metric_families

from ..daemons import Cluster
from ..pages import files
from .zope import Zope

if find_spec('plone') and find_spec('plone.observability'):
    def test_it_has_those_of_the_storage() -> None:
        with Cluster() as cluster:
            zope = Zope(cluster, 'zope')
            line = files('monitoring.md')['[instance] of buildout.cfg, with plone.observability']
            site = zope.folder / 'etc' / 'site.zcml'
            site.write_text(site.read_text().replace(
                '</configure>', line.partition('=')[2] + '</configure>'))
            text = zope.start().wait().get('@@metrics')
        found = {sample.name: sample for family in text_string_to_metric_families(text)
                 for sample in family.samples}
        assert found['neo_client_connected'].value == 1
        assert found['neo_client_connected'].labels['cluster'] == 'test'
        assert 'neo_client_commit_duration_seconds_bucket{' in text and 'plone_zodb' in text
