"""A process that packs the database of a cluster once.

    packer MASTERS NAME TIME
"""
import sys

from ZODB.serialize import referencesf

from ...client.tool_storages import WorkerStorage


def main() -> None:
    masters, name, when = sys.argv[1:]
    storage = WorkerStorage(master_nodes=masters, name=name)
    storage.pack(float(when), referencesf)
    storage.close()
