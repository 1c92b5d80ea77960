"""The files with which a peer encrypts: a secret for NEO, and a certificate for the others."""
import os
import shutil
import ssl
from pathlib import Path


class Credentials:

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.secret = directory / 'secret'
        self.client_secret = directory / 'client.secret'
        self.ca = directory / 'ca.crt'
        self._certificate = directory / 'node.crt'
        self._key = directory / 'node.key'

    def create(self) -> None:
        # Clients import this module before they choose their checkout of NEO.
        from neo.cluster.nodes.roles import NODE
        from neo.scripts.neosimple import make_certificates
        make_certificates(self.directory, [NODE])
        client = 'client: %s\n' % os.urandom(32).hex()
        node = 'node: %s\n' % os.urandom(32).hex()
        for path, text in (self.secret, node + client), (self.client_secret, client):
            path.touch(0o600)
            path.write_text(text)

    def zeo_section(self) -> str:
        return '<ssl>\n  certificate %s\n  key %s\n  authenticate %s\n</ssl>\n' % (
            self._certificate, self._key, self.ca)

    def client_context(self) -> ssl.SSLContext:
        """Return the context of a ZEO client."""
        context = ssl.create_default_context(cafile=self.ca)
        context.check_hostname = False
        context.load_cert_chain(self._certificate, self._key)
        return context

    def postgresql_options(self, directory: Path) -> list[str]:
        """Copy the certificate into the server's directory, since it must own the key."""
        owner = directory.stat()
        options = ['-c', 'ssl=on']
        for name, path in ('ssl_cert_file', self._certificate), ('ssl_key_file', self._key):
            copy = shutil.copy(path, directory)
            os.chown(copy, owner.st_uid, owner.st_gid)
            options += ['-c', '%s=%s' % (name, copy)]
        return options
