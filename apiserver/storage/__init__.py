"""Types shared by stores and their readers: stored records, resource versions and selections."""
