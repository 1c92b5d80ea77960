"""The table "What each operation costs" of docs/architecture.md."""
