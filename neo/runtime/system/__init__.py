"""Clock, locks, forks, greenlets and logs."""
