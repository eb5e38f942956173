/* Loaded into user-mode Linux 6.1 with LD_PRELOAD: how it hands its processes their extended registers.
 *
 * It keeps them in a buffer of fixed size, and Linux accepts them back only in full ("ptrace set fp regs failed,
 * errno = 14" on processors with Intel AMX). So a short set is completed with what the process has: registers beyond
 * the buffer are used by nobody in the guest.
 *
 * And it writes them back after each system call, which takes a third of the call's time. That is left out where
 * the process has these very registers. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PEEK_FIRST = 1, PEEK_LAST = 3, SET_GENERAL = 13, GET_REGISTER_SET = 0x4204, SET_REGISTER_SET = 0x4205 };
#define EXTENDED_STATE ((void *)0x202)

/* Not on the stack: user-mode Linux's kernel stacks are small. It has one thread that calls ptrace. */
static char whole[1 << 16] __attribute__((aligned(64)));
static struct iovec all;
static int holder; /* the process whose registers `whole` is; 0: nobody's */

static long exchange(int request, int pid, struct iovec *given)
{
    if (holder != pid) {
        holder = 0;
        all = (struct iovec){whole, sizeof whole};
        if (syscall(SYS_ptrace, GET_REGISTER_SET, pid, EXTENDED_STATE, &all) < 0)
            return -1;
        holder = pid;
    }
    if (given->iov_len > all.iov_len)
        given->iov_len = all.iov_len;
    if (request == GET_REGISTER_SET) {
        memcpy(given->iov_base, whole, given->iov_len);
    } else if (memcmp(whole, given->iov_base, given->iov_len)) {
        memcpy(whole, given->iov_base, given->iov_len);
        holder = 0;
        return syscall(SYS_ptrace, SET_REGISTER_SET, pid, EXTENDED_STATE, &all);
    }
    return 0;
}

long ptrace(int request, ...)
{
    va_list arguments;
    va_start(arguments, request);
    int pid = va_arg(arguments, int);
    void *address = va_arg(arguments, void *);
    void *data = va_arg(arguments, void *);
    va_end(arguments);

    if (request >= PEEK_FIRST && request <= PEEK_LAST) { /* the C library returns what the kernel stores */
        long word;
        if (syscall(SYS_ptrace, request, pid, address, &word) < 0)
            return -1;
        errno = 0;
        return word;
    }
    if ((request == GET_REGISTER_SET || request == SET_REGISTER_SET) && address == EXTENDED_STATE)
        return exchange(request, pid, data);
    if (request != SET_GENERAL)
        holder = 0; /* it may run now */
    return syscall(SYS_ptrace, request, pid, address, data);
}
