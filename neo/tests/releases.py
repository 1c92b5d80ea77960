"""The earlier releases and their commits.  The rehearsal imports this with the system's Python."""
COMMITS = {
    '2.0': '8d9bf03',
    '2.1': '9711ed9',
    '2.2': 'c4e74a39',
    '2.3': '3d08a858',
    '2.4': 'e80bb482',
    '2.5': 'e806d6cd',
    '2.6': 'de42cd91',
    '2.7': '2f4263f5',
    '2.8': 'feb07e92',
    '2.9': '6711f2fa',
}
PREVIOUS_RELEASE = list(COMMITS)[-1]
PREVIOUS_COMMIT = COMMITS[PREVIOUS_RELEASE]
