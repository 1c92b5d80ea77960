"""Going back from several neoservers to one."""
