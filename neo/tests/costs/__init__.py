"""The table "What each operation costs" of docs/design/costs.md."""
