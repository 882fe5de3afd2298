// The preloaded library of harness.Clock, which defines PROGRAM, OFFSET_FILE and SLOT.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *offset; // in seconds; null in any other program that inherits the library
static int (*next)(clockid_t, struct timespec *);

int clock_gettime(clockid_t id, struct timespec *t) {
	if (!next) next = dlsym(RTLD_NEXT, "clock_gettime");
	int result = next(id, t);
	if (offset && (id == CLOCK_REALTIME || id == CLOCK_MONOTONIC || id == CLOCK_BOOTTIME)) t->tv_sec += *offset;
	return result;
}

// Go does not ask the C library for the time. It finds the kernel's vDSO in the auxiliary vector, which follows the environment,
// and keeps the function's address at SLOT. With the vDSO hidden, it calls whatever is there already.
static void redirect_go(char **env) {
	while (*env) env++;
	for (Elf64_auxv_t *entry = (Elf64_auxv_t *)(env + 1); entry->a_type != AT_NULL; entry++) {
		if (entry->a_type == AT_SYSINFO_EHDR) entry->a_type = AT_IGNORE;
	}
	*(void **)SLOT = clock_gettime;
}

__attribute__((constructor)) static void attach(int argc, char **argv, char **env) {
	char self[PATH_MAX] = "";
	if (readlink("/proc/self/exe", self, sizeof self - 1) < 0 || strcmp(self, PROGRAM) != 0) return;
	next = dlsym(RTLD_NEXT, "clock_gettime");
	int fd = open(OFFSET_FILE, O_RDONLY);
	offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, fd, 0);
	if (offset == MAP_FAILED) {
		perror(OFFSET_FILE);
		_exit(2);
	}
	close(fd);
	redirect_go(env);
}
