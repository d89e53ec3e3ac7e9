/*
 * A library for LD_PRELOAD that adds seconds to the wall clock. Namespaces share that clock, so a test cannot set it.
 *
 * /etc/clock-offset has the seconds as text of a fixed length, and may be overwritten in place at any time.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const char* offset_text = "0";
static int (*read_clock)(clockid_t, struct timespec*);

__attribute__((constructor)) static void map_offset(void) {
  read_clock = dlsym(RTLD_NEXT, "clock_gettime");
  int fd = open("/etc/clock-offset", O_RDONLY | O_CLOEXEC);
  if (fd < 0) return;
  void* text = mmap(NULL, 16, PROT_READ, MAP_SHARED, fd, 0);
  if (text != MAP_FAILED) offset_text = text;
  close(fd);
}

int clock_gettime(clockid_t clock, struct timespec* now) {
  if (read_clock == NULL) map_offset();
  int result = read_clock(clock, now);
  if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
    now->tv_sec += atol(offset_text);
  return result;
}

int gettimeofday(struct timeval* restrict now, void* restrict zone) {
  (void)zone;
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  *now = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
  return 0;
}

time_t time(time_t* copy) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  if (copy != NULL) *copy = exact.tv_sec;
  return exact.tv_sec;
}
