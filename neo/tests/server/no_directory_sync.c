/* For LD_PRELOAD: like some shares, the file system answers a directory's sync with SYNC_ERRNO. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_file(long call, int descriptor)
{
    struct stat found;
    if (!fstat(descriptor, &found) && S_ISDIR(found.st_mode)) {
        errno = atoi(getenv("SYNC_ERRNO"));
        return -1;
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return sync_file(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return sync_file(SYS_fdatasync, descriptor); }
