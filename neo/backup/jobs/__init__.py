"""What can be asked of a backup: one module for each job, with its request and procedure."""
