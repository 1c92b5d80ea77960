/* Preloaded into the servers of tools/bench (surroundings.py).  Each sync takes BENCH_SYNC_DELAY
 * microseconds longer, and appends the pid of its process to the file BENCH_SYNC_LOG. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int observed(long call, int fd)
{
    const char *delay = getenv("BENCH_SYNC_DELAY"), *path = getenv("BENCH_SYNC_LOG");
    int log = path ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (log >= 0) {
        dprintf(log, "%d\n", getpid());
        close(log);
    }
    if (delay)
        usleep(atoi(delay));
    return syscall(call, fd);
}

int fsync(int fd) { return observed(SYS_fsync, fd); }
int fdatasync(int fd) { return observed(SYS_fdatasync, fd); }
