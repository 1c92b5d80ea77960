"""Options, and their sources: the command line, files and the environment."""
