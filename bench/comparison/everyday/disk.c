/* Counts the syncs of a process, and delays them on command. It is loaded with LD_PRELOAD.
 *
 * The native data path makes system calls without the C library, so replacing `fdatasync` would
 * miss its syncs. Instead, a seccomp filter turns every sync into SIGSYS, and the handler makes the
 * call. BENCH_DISK names the file that the process shares with disks.py. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#if defined(__x86_64__)
#define FIRST_ARGUMENT(context) (context)->uc_mcontext.gregs[REG_RDI]
#define RESULT(context) (context)->uc_mcontext.gregs[REG_RAX]
#elif defined(__aarch64__)
#define FIRST_ARGUMENT(context) (context)->uc_mcontext.regs[0]
#define RESULT(context) (context)->uc_mcontext.regs[0]
#else
#error "the benchmark's disk supports only x86-64 and arm64"
#endif

/* The handler passes this as an unused second argument, and the filter lets such a call through. */
#define FROM_HANDLER 0x5ca1ab1e
#define BILLION 1000000000ULL

static struct {
    _Atomic uint64_t syncs, duration_ns, interval_ns, is_hung, next_start_ns;
} *disk;

static uint64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * BILLION + now.tv_nsec;
}

static void sleep_until(uint64_t end_ns) {
    struct timespec end = {end_ns / BILLION, end_ns % BILLION};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
}

/* Syncs of all threads start at least `interval_ns` apart. */
static uint64_t reserve_start_ns(void) {
    uint64_t now = now_ns(), next = disk->next_start_ns, start;
    do {
        start = next > now ? next : now;
    } while (!atomic_compare_exchange_weak(&disk->next_start_ns, &next, start + disk->interval_ns));
    return start;
}

static void on_sync(int signal, siginfo_t *call, void *interrupted) {
    ucontext_t *context = interrupted;
    int errno_before = errno;
    while (disk->is_hung) {
        sleep_until(now_ns() + BILLION / 100);
    }
    uint64_t duration_ns = disk->duration_ns;
    uint64_t end_ns = duration_ns ? reserve_start_ns() + duration_ns : 0;
    long result = syscall(call->si_syscall, FIRST_ARGUMENT(context), FROM_HANDLER);
    RESULT(context) = result < 0 ? -errno : result;
    disk->syncs++;
    if (end_ns) {
        sleep_until(end_ns);
    }
    errno = errno_before;
}

static void require(int condition, const char *what) {
    if (!condition) {
        perror(what);
        _exit(1);
    }
}

__attribute__((constructor)) static void install(void) {
    const char *path = getenv("BENCH_DISK");
    int file = open(path ? path : "", O_RDWR | O_CLOEXEC);
    require(file >= 0, "cannot open the file in BENCH_DISK");
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    require(disk != MAP_FAILED, "cannot map the file in BENCH_DISK");
    close(file);

    struct sigaction action = {.sa_sigaction = on_sync, .sa_flags = SA_SIGINFO};
    sigfillset(&action.sa_mask);
    require(sigaction(SIGSYS, &action, NULL) == 0, "cannot handle SIGSYS");

    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, FROM_HANDLER, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    require(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0, "cannot set no_new_privs");
    require(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0,
            "cannot install the seccomp filter");
}
