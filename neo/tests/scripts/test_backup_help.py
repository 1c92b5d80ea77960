"""`neobackup --help` groups its options by job."""
import re

from ...scripts.backup_options import GROUPS, TAKES, parser


def test_each_option_is_listed_once_and_those_of_a_job_under_a_heading() -> None:
    reader = parser()
    text = reader.format_help()
    listed = re.findall(r'^  (?:-\w[^,\n]*, )?(--[\w-]+)', text, re.M)
    assert sorted(listed) == sorted(flag for flag in reader._option_string_actions
                                    if flag.startswith('--'))
    assert all('\n%s:\n' % title in text for title in GROUPS)
    assert set().union(*TAKES.values()) - set().union(*GROUPS.values()) == {'dry_run'}
