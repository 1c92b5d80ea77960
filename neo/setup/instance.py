"""`<NEOInstance>`: the machine's <NEOStorage>, with the settings of one Zope instance.

ZConfig cannot add keys to an included section, and a copy of storage.conf would miss later bundles.
Buildout cannot leave out its database and keep the wrappers, so that is done here too.
"""
from typing import Any

from ZODB.config import BaseConfig

from .storage_keys import WRAPPERS, translate


class NEOInstance(BaseConfig):

    def __init__(self, config: Any) -> None:
        super().__init__(config)
        self._factory = self._replace(config.replaced) if config.replaced else config.base
        self._override(config.keys)

    def open(self, database_name: str = 'unnamed', databases: object = None) -> Any:
        return self._factory.open()

    def _replace(self, factory: Any) -> Any:
        """Return the factory with NEO in place of its database, which is never opened."""
        section = factory.config
        kind = section.getSectionType()
        if kind not in WRAPPERS:
            self._override(translate(kind, _changed_keys(section)))
            return self.config.base
        if kind == 'blobstorage':
            return self._replace(section.base)
        if kind != 'demostorage':
            section.base = self._replace(section.base)
            return factory
        bases = [inner for inner in section.factories if inner.name != 'changes']
        if not bases:
            raise ValueError('<NEOInstance> has no database to replace: remove the empty option'
                             ' `file-storage` from buildout.cfg')
        section.factories.remove(bases[0])
        section.factories.append(self._replace(bases[0]))
        return factory

    def _override(self, keys: dict[str, str]) -> None:
        section = self.config.base.config
        was_read_only = section.read_only
        for key, text in keys.items():
            info = section.getSectionDefinition().getinfo(key)
            setattr(section, info.attribute, info.datatype(text))
        section.read_only = section.read_only or was_read_only


def _changed_keys(section: Any) -> dict[str, str]:
    """Return the single-valued keys that differ from their defaults."""
    keys = {}
    for key, info in section.getSectionDefinition():
        if info.issection() or info.ismulti():
            continue
        value = getattr(section, info.attribute)
        default = info.getdefault()
        if value != (default and default.convert(info.datatype)):
            keys[key] = str(value)
    return keys
