"""A process that packs the database of a cluster once.

    packer MASTERS NAME TIME
"""
import sys

from ZODB.serialize import referencesf

from ...client.Storage import Storage


def main() -> None:
    masters, name, when = sys.argv[1:]
    storage = Storage(master_nodes=masters, name=name)
    storage.pack(float(when), referencesf)
    storage.close()
