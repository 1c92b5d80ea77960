"""An imitation of Docker Swarm on one node, over Podman. It is copied to the machine with Podman.

`docker` is the command that the manual types, and records what each service should be. `manager`
is the daemon that starts and replaces the tasks accordingly. These rules are Swarm's:

- A service's name resolves, to a virtual address, only while one of its tasks is healthy.
- A task that is unhealthy is stopped. A task that has ended is replaced after 5 s.
- Each task is a new container with a new host name.
- Health checks have Docker's timing.
- An update replaces one task at a time, in the order `stop-first` or `start-first`.
"""
