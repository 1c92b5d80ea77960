"""A storage engine in memory, for the simulation and the tests."""
