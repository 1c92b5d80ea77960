"""`tools/bench --release`: measures docs/speed.md, and compares it with the previous release."""
