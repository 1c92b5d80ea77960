"""A node of Kubernetes: a machine with containerd, a kubelet and kube-proxy."""
import json
import resource
import shutil
from pathlib import Path

from ..lab import Lab
from . import cgroups, control_plane, programs
from .control_plane import KUBECONFIG, REGISTRY
from .programs import in_background

NAMES = [control_plane.NAME, 'node1', 'node2', 'node3']
PAUSE_IMAGE = REGISTRY + '/pause:1'
ALL_PODS = '10.244.0.0/16'
DROP_BETWEEN_PODS = f'FORWARD -t mangle -s {ALL_PODS} -d {ALL_PODS} -j DROP'
VOLUMES = ['/var/lib/volumes/%d' % number for number in range(10)]
# The kubelet would change the kernel's settings for the whole computer. So only the network's stay
# writable, and it gets copies of the others on which it insists.
PREPARE = '''
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for setting in /proc/sys/{vm/{overcommit_memory,panic_on_oom},kernel/{panic*,keys/root_*}}; do
    [ -e $setting ] || continue
    copy=$(mktemp -p /run)
    cat $setting > $copy
    mount --bind $copy $setting
done
mount --make-rshared /
ln -s null /dev/kmsg
echo 1 > /proc/sys/net/ipv4/ip_forward
'''
CONTAINERD = '''
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
registry.mirrors."{registry}".endpoint = ["http://{registry}"]
'''
KUBELET = {
    'apiVersion': 'kubelet.config.k8s.io/v1beta1',
    'kind': 'KubeletConfiguration',
    'authentication': {'anonymous': {'enabled': True}, 'webhook': {'enabled': False}},
    'authorization': {'mode': 'AlwaysAllow'},
    'containerRuntimeEndpoint': 'unix:///run/containerd/containerd.sock',
    'clusterDomain': 'cluster.local',
    'resolvConf': '',
    'failCgroupV1': False,
    'failSwapOn': False,
    'oomScoreAdj': 0,
    'maxOpenFiles': resource.getrlimit(resource.RLIMIT_NOFILE)[1],
    # The disk is this computer's, and may be almost full.
    'imageGCHighThresholdPercent': 100,
    'evictionHard': {'memory.available': '100Mi'},
    'localStorageCapacityIsolation': False,
    # The application's log is the record of its commits, so it must not be rotated.
    'containerLogMaxSize': '1Gi',
}


def pod_network(name: str) -> str:
    return '10.244.%d.0/24' % NAMES.index(name)


class Node:
    """It begins as a plain machine, and joins Kubernetes with `start`."""

    def __init__(self, lab: Lab, name: str, disks: dict[str, Path]) -> None:
        self._lab = lab
        self.name = name
        self._cgroups = cgroups.Cgroups('neo-%s-%s' % (lab.directory.name, name))
        lab.cleanups.callback(self._cgroups.remove)
        self._disk = lab.directory / (name + '-disk')
        self._disk.mkdir()
        self.machine = lab.machine(name, programs.layers(lab),
                                   disks={'/var/lib': self._disk, **self._cgroups.mounts, **disks})
        self.machine.run(PREPARE)
        self._configure()

    def _configure(self) -> None:
        bridge = {'type': 'bridge', 'isDefaultGateway': True, 'hairpinMode': True,
                  'ipam': {'type': 'host-local', 'subnet': pod_network(self.name)}}
        self.machine.write('/etc/cni/net.d/pods.conflist', json.dumps(
            {'cniVersion': '1.0.0', 'name': 'pods', 'plugins': [bridge]}))
        self.machine.write('/etc/containerd/config.toml',
                           CONTAINERD.format(pause=PAUSE_IMAGE, registry=REGISTRY))
        self.machine.write('/etc/kubelet.json', json.dumps(
            {**KUBELET, 'clusterDNS': [self._lab.address(control_plane.NAME)]}))

    def start(self) -> None:
        self._add_routes()
        self.machine.run('mkdir -p ' + ' '.join(VOLUMES))
        self.machine.write('/run/start-node', ''.join([
            self._cgroups.mount_script,
            in_background('containerd', ''),
            'until ctr version; do sleep 0.2; done\n',
            in_background('kubelet', '--config /etc/kubelet.json --kubeconfig %s --node-ip %s'
                          ' --housekeeping-interval 60s'
                          % (KUBECONFIG, self._lab.address(self.name))),
            in_background('kube-proxy', '--kubeconfig %s --cluster-cidr %s --oom-score-adj 0'
                          ' --conntrack-max-per-core 0' % (KUBECONFIG, ALL_PODS))]))
        self.machine.run(cgroups.JOIN + 'exec unshare --cgroup bash -e /run/start-node')

    def _add_routes(self) -> None:
        for other in NAMES:
            if other != self.name:
                self.machine.run('ip route replace %s via %s'
                                 % (pod_network(other), self._lab.address(other)))

    def cut_off_pods(self) -> None:
        """Its pods run on, and still reach DNS and the bucket, but no pod on another node."""
        self._lab.say('cut off the pods of ' + self.name)
        self.machine.run('iptables --insert ' + DROP_BETWEEN_PODS)

    def reconnect_pods(self) -> None:
        self._lab.say('reconnect the pods of ' + self.name)
        self.machine.run('iptables --delete ' + DROP_BETWEEN_PODS)

    def cut_power(self) -> None:
        self._lab.say('cut the power of ' + self.name)
        self.machine.run('ip link set eth0 down')   # or its peers would see their connections close
        self.machine.power_off()
        self._cgroups.clear()

    def power_on(self) -> None:
        self._lab.say('boot ' + self.name)
        self.machine.boot()
        self.machine.run(PREPARE)

    def boot(self) -> None:
        self.power_on()
        self.start()

    def replace_disk(self) -> None:
        """Lose its volumes, its images, and all that its kubelet knows."""
        assert not self.machine.pid, '%s is on' % self.name
        shutil.rmtree(self._disk)
        self._disk.mkdir()
