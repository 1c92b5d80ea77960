/* A disk that forgets what was not synced (neo/tests/lossy_disk.py), for one process and its files.
 *
 * Preloaded into a process, this watches what is written to files in the folder LOSSY_FILES, which
 * stands for what the kernel has in memory.  In the folder LOSSY_DISK is what the disk has.  Which
 * bytes the disk lacks is in FILE.dirty beside it, for the next process too.  fsync copies them; when
 * it fails, as it does while LOSSY_DISK/fails is there, they count as clean, as they do for Linux.
 * With LOSSY_STOP=N the process ends before its N-th such call; with LOSSY_FAIL=N its N-th sync fails,
 * and with LOSSY_FAIL_WRITE=N its N-th pwrite.  The file LOSSY_DISK.failed then has the path.
 * The names of large values' files and directories have a NAME.unnamed until their parent is synced.
 * With LOSSY_NAMES all new names do, and a removed or replaced file stays as NAME.removed until then.
 * A file that is renamed to a new name has a NAME.moved until then, which holds its previous path.
 * With LOSSY_PAUSE the process stops itself before each sync, unlink and rename, and with
 * LOSSY_PAUSE=writes before each write too.  A rename counts and fails like a sync.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static long calls, syncs, writes;
/* Large values are written while another thread syncs them. */
static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;

struct range { long long start, size; };

static void pause_before(int is_write)
{
    const char *wanted = getenv("LOSSY_PAUSE");
    if (wanted && (!is_write || !strcmp(wanted, "writes")))
        raise(SIGSTOP);
}

static void put(const char *path, const char *text)
{
    int descriptor = creat(path, 0600);
    if (syscall(SYS_write, descriptor, text, strlen(text)) < 0)
        abort();
    close(descriptor);
}

static int is_due(const char *variable, long *count, const char *path)
{
    const char *number = getenv(variable);
    char mark[PATH_MAX];
    if (!number || ++*count != atol(number))
        return 0;
    snprintf(mark, sizeof mark, "%s.failed", getenv("LOSSY_DISK"));
    put(mark, path);
    return 1;
}

static int is_failing(const char *path) { return is_due("LOSSY_FAIL", &syncs, path); }

/* Return whether `path` is one of the files, and put its path on the disk into `there`. */
static int on_disk(const char *path, char *there, const char *suffix)
{
    const char *files = getenv("LOSSY_FILES");
    if (!files || strncmp(path, files, strlen(files)) || path[strlen(files)] != '/'
            || strstr(path, "-reserve") || strstr(path, "-shm"))
        return 0;
    return snprintf(there, PATH_MAX, "%s%s%s", getenv("LOSSY_DISK"), path + strlen(files), suffix);
}

/* The path on the disk of what is open as fd, if it is one of the files; counts the call. */
static int watched(int fd, char *path, const char *suffix)
{
    const char *files = getenv("LOSSY_FILES"), *disk = getenv("LOSSY_DISK");
    const char *stop = getenv("LOSSY_STOP");
    char link[64], found[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t size = files && disk ? readlink(link, found, sizeof found - 1) : -1;
    if (size <= 0)
        return 0;
    found[size] = 0;
    size_t length = strlen(files);
    if (strncmp(found, files, length) || (found[length] && found[length] != '/')
            || strstr(found, "-reserve") || strstr(found, "-shm") || strstr(found, " (deleted)"))
        return 0;
    if (stop && ++calls == atol(stop))
        _exit(9);
    snprintf(path, PATH_MAX, "%s%s%s", disk, found + length, suffix);
    return 1;
}

static void note(int fd, long long start, long long size)
{
    char path[PATH_MAX];
    struct range range = {start, size};
    if (size > 0 && watched(fd, path, ".dirty")) {
        pause_before(1);
        int dirty = open(path, O_WRONLY | O_APPEND | O_CREAT, 0600);
        if (syscall(SYS_write, dirty, &range, sizeof range) != sizeof range)
            abort();
        close(dirty);
    }
}

#define REAL(name) static __typeof__(name) *real; if (!real) real = dlsym(RTLD_NEXT, #name)

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t start)
{
    REAL(pwrite64);
    char path[PATH_MAX];
    if (getenv("LOSSY_FAIL_WRITE") && watched(fd, path, "")
            && is_due("LOSSY_FAIL_WRITE", &writes, path)) {
        errno = EIO;
        return -1;
    }
    pthread_mutex_lock(&turn);
    note(fd, start, size);
    ssize_t written = real(fd, data, size, start);
    pthread_mutex_unlock(&turn);
    return written;
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t start)
{
    return pwrite64(fd, data, size, start);
}

ssize_t write(int fd, const void *data, size_t size)
{
    REAL(write);
    note(fd, lseek(fd, 0, SEEK_CUR), size);
    return real(fd, data, size);
}

int fallocate64(int fd, int mode, off64_t start, off64_t size)
{
    REAL(fallocate64);
    note(fd, start, size);
    return real(fd, mode, start, size);
}

static void created(const char *path, int is_directory)
{
    char there[PATH_MAX];
    if (on_disk(path, there, "") && (getenv("LOSSY_NAMES") || strstr(path, "-large"))) {
        if (is_directory)
            syscall(SYS_mkdirat, AT_FDCWD, there, 0700);
        else
            close(creat(there, 0600));
        close(creat(strcat(there, ".unnamed"), 0600));
    }
}

int mkdir(const char *path, mode_t mode)
{
    REAL(mkdir);
    int result = real(path, mode);
    if (!result)
        created(path, 1);
    return result;
}

int open64(const char *path, int flags, ...)
{
    REAL(open64);
    int is_new = flags & O_EXCL || (flags & O_CREAT && getenv("LOSSY_NAMES") && access(path, F_OK));
    va_list rest;
    va_start(rest, flags);
    int fd = real(path, flags, va_arg(rest, int));
    va_end(rest);
    if (fd >= 0 && is_new)
        created(path, 0);
    return fd;
}

static int sync_names(char *directory)
{
    glob_t found;
    if (!glob(strcat(directory, "/*.{unnamed,removed,moved}"), GLOB_BRACE, NULL, &found)) {
        for (size_t i = 0; i < found.gl_pathc; i++)
            unlink(found.gl_pathv[i]);
        globfree(&found);
    }
    return 0;
}

static int sync_file(int fd)
{
    char dirty[PATH_MAX], path[PATH_MAX], fails[PATH_MAX];
    struct range range;
    struct stat there;
    if (!watched(fd, dirty, ".dirty") || fstat(fd, &there))
        return 0;
    snprintf(path, sizeof path, "%.*s", (int)(strlen(dirty) - 6), dirty);
    snprintf(fails, sizeof fails, "%s/fails", getenv("LOSSY_DISK"));
    pause_before(0);
    if (!access(fails, F_OK) || is_failing(path)) {
        unlink(dirty);
        errno = EIO;
        return -1;
    }
    if (S_ISDIR(there.st_mode))
        return sync_names(path);
    /* Only if needed: closing another descriptor would release SQLite's locks. */
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    int source = fcntl(fd, F_GETFL) & (O_WRONLY | O_DIRECT) ? open(link, O_RDONLY) : fd;
    int ranges = open(dirty, O_RDONLY), disk = open(path, O_WRONLY | O_CREAT, 0600);
    while (ranges >= 0 && read(ranges, &range, sizeof range) == sizeof range) {
        char *data = malloc(range.size);
        ssize_t size = pread64(source, data, range.size, range.start);
        if (size < 0 || syscall(SYS_pwrite64, disk, data, size, range.start) != size)
            abort();
        free(data);
    }
    if (ftruncate(disk, there.st_size))
        abort();
    if (source != fd)
        close(source);
    close(ranges);
    close(disk);
    unlink(dirty);
    return 0;
}

int fsync(int fd)
{
    pthread_mutex_lock(&turn);
    int result = sync_file(fd);
    pthread_mutex_unlock(&turn);
    return result;
}

int fdatasync(int fd) { return fsync(fd); }

/* Take the name `path` from its file on the disk. */
static void unname(const char *path)
{
    char there[PATH_MAX], removed[PATH_MAX];
    on_disk(path, there, "");
    on_disk(path, removed, ".removed");
    if (getenv("LOSSY_NAMES") && link(there, removed) && errno != EEXIST && errno != ENOENT)
        abort();
    unlink(there);
    unlink(strcat(there, ".dirty"));
}

int unlink(const char *path)
{
    REAL(unlink);
    char there[PATH_MAX];
    if (on_disk(path, there, "") && !access(path, F_OK)) {
        pause_before(0);
        unname(path);
    }
    return real(path);
}

int link(const char *source, const char *target)
{
    REAL(link);
    char from[PATH_MAX], to[PATH_MAX];
    int result = real(source, target);
    if (!result && getenv("LOSSY_NAMES") && on_disk(source, from, "") && on_disk(target, to, "")) {
        real(from, to);
        close(creat(strcat(to, ".unnamed"), 0600));
    }
    return result;
}

int rename(const char *source, const char *target)
{
    REAL(rename);
    char from[PATH_MAX], to[PATH_MAX], mark[PATH_MAX];
    if (getenv("LOSSY_NAMES") && on_disk(source, from, "") && on_disk(target, to, "")) {
        pause_before(0);
        if (is_failing(to)) {
            errno = EIO;
            return -1;
        }
        if (access(target, F_OK) && on_disk(target, mark, ".moved"))
            put(mark, from + strlen(getenv("LOSSY_DISK")) + 1);
        unname(target);
        real(from, to);
        real(strcat(from, ".dirty"), strcat(to, ".dirty"));
    }
    return real(source, target);
}
