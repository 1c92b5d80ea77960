"""The client and the tools on other systems than Linux."""
