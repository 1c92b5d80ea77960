"""Looking into stored records without loading them."""
