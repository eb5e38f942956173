/* Loaded into every program of the guest: the monotonic clock without a system call.
 *
 * User-mode Linux has no clock in its vDSO, so that half of all system calls of a lab ask for the time. Here a thread
 * asks the kernel now and then, and counts the processor's cycles in between. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

#define BILLION 1000000000L
#define UNDISTURBED (1UL << 18) /* cycles: a call that took longer does not say when the clock was read */
#define TRUSTED (1UL << 28)     /* cycles after which the kernel is asked again at the latest */

static __thread struct reading { unsigned long cycles; long nanoseconds; } first, last;
static _Atomic long latest; /* of all threads: the clock never goes back */

static long now(void)
{
    unsigned long cycles = __rdtsc(), since = cycles - last.cycles, measured = last.cycles - first.cycles;
    if (since < TRUSTED && since < measured / 16)
        return last.nanoseconds + (long)((double)(last.nanoseconds - first.nanoseconds) / measured * since);

    struct timespec told;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &told);
    struct reading reading = {__rdtsc(), told.tv_sec * BILLION + told.tv_nsec};
    if (reading.cycles - cycles < UNDISTURBED) {
        last = reading;
        if (!first.cycles)
            first = reading;
    }
    return reading.nanoseconds;
}

int clock_gettime(clockid_t clock, struct timespec *answer)
{
    if (clock != CLOCK_MONOTONIC)
        return syscall(SYS_clock_gettime, clock, answer);
    long found = now(), known = latest;
    while (known < found && !__atomic_compare_exchange_n(&latest, &known, found, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST))
        continue;
    if (found < known)
        found = known;
    *answer = (struct timespec){found / BILLION, found % BILLION};
    return 0;
}
