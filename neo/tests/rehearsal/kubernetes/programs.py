"""The programs of Kubernetes' machines, as layers."""
import shutil
from pathlib import Path

from ..cache import Failure, cached, call
from ..lab import Lab

VERSION = '1.34'
CONDA_PACKAGES = ['kubernetes-server=' + VERSION, 'kubernetes-node=' + VERSION,
                  'kubernetes-client=' + VERSION, 'kubernetes-helm', 'etcd', 'coredns',
                  'minio-server']
PROGRAMS = ('kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl helm'
            ' etcd coredns minio')
DEBIAN_PACKAGES = ('containerd runc containernetworking-plugins iptables conntrack docker-registry'
                   ' curl')


def from_conda() -> Path:
    """Return a layer with the programs that Debian lacks."""
    def build(path: Path) -> None:
        if not shutil.which('micromamba'):
            raise Failure('install micromamba: it provides Kubernetes and Helm')
        prefix = path / 'conda'
        call('micromamba', 'create', '--quiet', '--yes', '--prefix', prefix,
             '--channel', 'conda-forge', *CONDA_PACKAGES)
        target = path / 'usr/local/bin'
        target.mkdir(parents=True)
        for name in PROGRAMS.split():
            shutil.copy(prefix / 'bin' / name, target)
        shutil.rmtree(prefix)
    return cached('kubernetes', (CONDA_PACKAGES, PROGRAMS), build)


def layers(lab: Lab) -> list[Path]:
    return [from_conda(), lab.with_packages(DEBIAN_PACKAGES)]


def in_background(name: str, arguments: str) -> str:
    """Return the shell's line that starts a daemon, with its log in /var/log."""
    return '%s %s >>/var/log/%s.log 2>&1 &\n' % (name, ' '.join(arguments.split()), name)
