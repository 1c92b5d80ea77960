"""The parts of neoctl that need files, a terminal or a client of their own."""
