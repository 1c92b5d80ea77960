"""The benchmarks of a site's content: a real Plone, and the jobs of neobackup."""
