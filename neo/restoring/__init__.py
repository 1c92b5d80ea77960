"""The one procedure of all restores: resolve, plan and execute (docs/design/restores.md)."""
