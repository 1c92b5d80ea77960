"""What masters and storages with --http tell monitoring."""
import re

import ZODB
from prometheus_client.parser import text_string_to_metric_families

from ..daemons import Cluster, wait_for
from ..pages import text as page
from .test_page import get


def metrics(url: str) -> dict[str, float]:
    status, text = get(url + 'metrics')
    assert status == 200
    for name in re.findall(r'# HELP (\w+)', text):
        assert '`%s`' % name in page('reference/metrics.md')
    return {sample.name: sample.value for family in text_string_to_metric_families(text)
            for sample in family.samples}


def test_each_answers_for_itself() -> None:
    with Cluster(masters=2, start=False) as cluster:
        urls = []
        for daemon in *cluster.storages, *cluster.master_daemons:
            daemon.arguments += ['--http', '127.0.0.1:0']
            daemon.start()
            cluster.wait_log(daemon, 'metrics on http://')
            urls += re.findall(r'http://[\d.:]+/', daemon.log())
            if len(urls) == 1:
                assert get(urls[0] + 'live') == (200, 'ok\n')
                assert get(urls[0] + 'ready') == (
                    503, 'this storage is not serving: it has no primary master\n')
        storage, *masters = urls
        ZODB.DB(cluster.client()).close()
        wait_for(lambda: all(get(url + 'ready')[0] == 200 for url in urls), 'all are ready')
        assert sorted(metrics(url)['neo_master_primary'] for url in masters) == [0, 1]
        found = metrics(storage)
        assert found['neo_storage_readable_rows'] == 12 and found['neo_ready'] == 1
        assert found['neo_storage_sync_duration_seconds_count'] > 0
        assert found['process_resident_memory_bytes'] > 5e6
        assert get(storage + 'status')[0] == 404

        cluster.storages[0].kill()
        wait_for(lambda: 503 in [get(url + 'ready')[0] for url in masters], 'it does not serve')
        assert all(get(url + 'live')[0] == 200 for url in masters)
