"""The memory of the database's container, while its backup runs."""
import re

from ..mishaps import expect
from ..traffic import Traffic
from .site import Site

LIMIT = 185     # MB


def measure(site: Site, traffic: Traffic) -> None:
    """Docker has no memory cgroup here, so add up the proportional sets of the processes."""
    traffic.verify()
    total = anonymous = 0.0
    for pid, name in site.processes().items():
        sizes = site.machine.run('cat /proc/%d/smaps_rollup' % pid)
        kibibytes = dict(re.findall(r'(\w+): +(\d+) kB', sizes))
        megabytes = int(kibibytes['Pss']) * 1024 / 1e6
        total += megabytes
        anonymous += int(kibibytes['Pss_Anon']) * 1024 / 1e6
        site.lab.say('%5.1f MB  %s' % (megabytes, name))
    site.lab.say('the container has %.0f MB, of which %.0f are anonymous' % (total, anonymous))
    expect(total <= LIMIT, 'the container has %.0f MB' % total)
