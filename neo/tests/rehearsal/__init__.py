"""The manual's commands, run on bare Debian machines: see docs/design/rehearsal.md."""
