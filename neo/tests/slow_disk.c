/* A disk whose syncs take time (neo/tests/sick_machines.py).
 *
 * The file that SLOW_DISK names has two numbers: the microseconds that each sync takes, and those
 * that it takes for each KiB that this process has written to files since the previous one.
 */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long unsynced;

static void wait_for_disk(void)
{
    long each = 0, per_kib = 0;
    long bytes = __atomic_exchange_n(&unsynced, 0, __ATOMIC_RELAXED);
    FILE *settings = fopen(getenv("SLOW_DISK"), "r");
    if (!settings)
        return;
    if (fscanf(settings, "%ld %ld", &each, &per_kib) == 2) {
        long total = each + bytes / 1024 * per_kib;
        struct timespec left = {total / 1000000, total % 1000000 * 1000};
        while (nanosleep(&left, &left))
            ;
    }
    fclose(settings);
}

int fsync(int fd)
{
    wait_for_disk();
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    wait_for_disk();
    return syscall(SYS_fdatasync, fd);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
    __atomic_add_fetch(&unsynced, size, __ATOMIC_RELAXED);
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    return pwrite64(fd, data, size, offset);
}
