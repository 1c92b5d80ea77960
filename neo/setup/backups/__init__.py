"""The backup that `neoctl init --backup s3://` sets up, and `neoctl restore`."""
