"""MinIO, the S3 server for tests of policies and Object Lock: `buckets.running(MinIO)`."""
import io
import json
import os
import zipfile
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection

from .s3_server import ACCESS_KEY, REGION, SECRET_KEY, S3Server, User

NO_DELETE = 's3:GetObject', 's3:PutObject', 's3:ListBucket', 's3:AbortMultipartUpload'


class MinIO(S3Server):

    package, program_name = 'minio-server', 'minio'

    def start(self) -> None:
        self._run('server', '--quiet', '--address', str(self._s3_port), 'data',
                  MINIO_ROOT_USER=ACCESS_KEY, MINIO_ROOT_PASSWORD=SECRET_KEY, MINIO_UPDATE='off',
                  MINIO_CALLHOME_ENABLE='off', MINIO_BROWSER='off',
                  MINIO_CI_CD='on')     # it then reserves less memory, and accepts the root disk

    def new_user(self, actions: Sequence[str] = ('s3:*',)) -> User:
        """Return a user who is allowed these actions, such as NO_DELETE, in all buckets."""
        statement = {'Effect': 'Allow', 'Action': actions, 'Resource': ['arn:aws:s3:::*']}
        return self.new_user_with({'Version': '2012-10-17', 'Statement': [statement]})

    def new_user_with(self, policy: object) -> User:
        user, archive = User.random(), io.BytesIO()
        # The other requests that add users need an encrypted body.
        with zipfile.ZipFile(archive, 'w') as files:
            for name, value in (
                    ('policies', policy),
                    ('users', {'secretKey': user.secret_key, 'status': 'enabled'}),
                    ('user_mappings', {'version': 1, 'policy': user.access_key})):
                files.writestr('iam-assets/%s.json' % name, json.dumps({user.access_key: value}))
        self._administer('PUT', 'import-iam', archive.getvalue())
        return user

    def remove_user(self, user: User) -> None:
        self._administer('DELETE', 'remove-user?accessKey=' + user.access_key)

    def new_locked_bucket(self) -> str:
        """Return the name of a bucket in which Object Lock keeps every version for a day."""
        name = 'locked-' + os.urandom(8).hex()
        with closing(self.client()) as client:
            client.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
            client.put_object_lock_configuration(Bucket=name, ObjectLockConfiguration={
                'ObjectLockEnabled': 'Enabled',
                'Rule': {'DefaultRetention': {'Mode': 'COMPLIANCE', 'Days': 1}}})
        return name

    def _administer(self, method: str, command: str, body: bytes = b'') -> None:
        from botocore.auth import S3SigV4Auth
        from botocore.awsrequest import AWSRequest
        from botocore.credentials import Credentials
        path = '/minio/admin/v3/' + command
        request = AWSRequest(method, self.endpoint + path, data=body)
        S3SigV4Auth(Credentials(ACCESS_KEY, SECRET_KEY), 's3', REGION).add_auth(request)
        with closing(HTTPConnection(str(self._s3_port))) as connection:
            connection.request(method, path, body, dict(request.headers))
            answer = connection.getresponse()
            assert answer.status == 200, answer.read()
