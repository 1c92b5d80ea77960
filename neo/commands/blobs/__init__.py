"""The commands of neoctl for blobs in S3 buckets."""
