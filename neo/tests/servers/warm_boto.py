"""Importing this makes the S3 clients of this process, and of its forks, cheaper to create."""
from botocore.utils import EVENT_ALIASES

from .s3_server import ADMINISTRATOR, new_client

# A new session spends half of its time on these former names of other AWS services.
assert 's3' not in {*EVENT_ALIASES, *EVENT_ALIASES.values()}
EVENT_ALIASES.clear()

# This sends nothing, but loads the description of S3.
new_client('http://127.0.0.1:1', ADMINISTRATOR).close()
