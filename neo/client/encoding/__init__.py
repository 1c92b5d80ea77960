"""Between the forms of ZODB and those of NEO."""
