"""What every command of neoctl is built on: its model, its runner and its connection."""
