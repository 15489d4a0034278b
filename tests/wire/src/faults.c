/* Injects disk and clock faults, and host names, into a process that loads this library with LD_PRELOAD.
 *
 * The test writes the settings to a file that the process maps. The field order must match faults.rs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

struct faults {
    volatile int64_t sync_errno;   /* fsync and fdatasync fail with this errno */
    volatile int64_t write_errno;  /* writes to files fail with this errno */
    volatile int64_t sync_millis;  /* latency added to fsync and fdatasync */
    volatile int64_t clock_millis; /* offset added to the wall clock */
};

static const struct faults none;

static const struct faults *faults(void) {
    static const struct faults *mapped;
    if (mapped == nullptr) {
        const char *path = getenv("DROVER_TEST_FAULTS");
        int file = path == nullptr ? -1 : open(path, O_RDONLY | O_CLOEXEC);
        void *map = file < 0 ? MAP_FAILED : mmap(nullptr, sizeof none, PROT_READ, MAP_SHARED, file, 0);
        mapped = map == MAP_FAILED ? &none : map;
        if (file >= 0) close(file);
    }
    return mapped;
}

#define NEXT(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static int sync_with(int (*sync)(int), int file) {
    /* In steps, so that a test can end a hang. */
    for (int64_t waited = 0; waited < faults()->sync_millis; waited += 50) usleep(50 * 1000);
    if (faults()->sync_errno != 0) {
        errno = (int)faults()->sync_errno;
        return -1;
    }
    return sync(file);
}

int fsync(int file) { return sync_with(NEXT(fsync), file); }

int fdatasync(int file) { return sync_with(NEXT(fdatasync), file); }

/* Writes to sockets, pipes and log output never fail, so that the process can still report the error. */
static bool should_fail(int file) {
    struct stat info;
    if (faults()->write_errno == 0 || file <= STDERR_FILENO || fstat(file, &info) != 0 || !S_ISREG(info.st_mode)) return false;
    errno = (int)faults()->write_errno;
    return true;
}

static bool is_file(int file) {
    struct stat info;
    return file > STDERR_FILENO && fstat(file, &info) == 0 && S_ISREG(info.st_mode);
}

/* With DROVER_TEST_KILL_AFTER=N, the process dies after its Nth change to a file. `file` is -1 for a rename. */
static ssize_t counted(int file, ssize_t result) {
    static long changes;
    const char *limit = getenv("DROVER_TEST_KILL_AFTER");
    if (limit == nullptr || result < 0 || (file >= 0 && !is_file(file))) return result;
    if (__atomic_add_fetch(&changes, 1, __ATOMIC_SEQ_CST) == atol(limit)) raise(SIGKILL);
    return result;
}

ssize_t write(int file, const void *bytes, size_t count) {
    return should_fail(file) ? -1 : counted(file, NEXT(write)(file, bytes, count));
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
    return should_fail(file) ? -1 : counted(file, NEXT(pwrite64)(file, bytes, count, at));
}

int ftruncate64(int file, off64_t length) { return (int)counted(file, NEXT(ftruncate64)(file, length)); }

int rename(const char *from, const char *to) { return (int)counted(-1, NEXT(rename)(from, to)); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = NEXT(clock_gettime)(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        int64_t millis = faults()->clock_millis;
        time->tv_sec += millis / 1000;
    }
    return result;
}

/* With DROVER_TEST_HOSTS="NAME=IP NAME=IP ...", a name under .test has the listed addresses, in order, and no DNS server
 * is asked for it. glibc frees a list node by node, so two lists can be joined. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    const char *hosts = getenv("DROVER_TEST_HOSTS"), *suffix = name == nullptr ? nullptr : strrchr(name, '.');
    if (hosts == nullptr || suffix == nullptr || strcmp(suffix, ".test") != 0) return NEXT(getaddrinfo)(name, service, hints, found);
    struct addrinfo **end = found;
    char host[256], ip[64];
    *found = nullptr;
    for (int used; sscanf(hosts, " %255[^=]=%63s%n", host, ip, &used) == 2; hosts += used) {
        if (strcmp(host, name) != 0 || NEXT(getaddrinfo)(ip, service, hints, end) != 0) continue;
        while (*end != nullptr) end = &(*end)->ai_next;
    }
    return *found == nullptr ? EAI_NONAME : 0;
}
