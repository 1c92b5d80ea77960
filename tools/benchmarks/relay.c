/* A router that delays every IPv4 packet (network.py):  relay MICROSECONDS FD...
 * The descriptors are TUN devices; the n-th one gets the packets for addresses that end in n. */
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { QUEUE = 1024, MTU = 16384, HOSTS = 8, LAST_BYTE_OF_DESTINATION = 19, SECOND = 1000000000 };

static struct packet { long long due; int size, fd; unsigned char data[MTU]; } queue[QUEUE];

static long long now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (long long)time.tv_sec * SECOND + time.tv_nsec;
}

int main(int argc, char **argv)
{
    struct pollfd devices[HOSTS];
    int hosts = argc - 2;
    unsigned first = 0, end = 0;
    if (hosts < 1 || hosts > HOSTS)
        return 2;
    long long delay = 1000LL * atoi(argv[1]);
    for (int i = 0; i < hosts; i++)
        devices[i] = (struct pollfd){atoi(argv[2 + i]), POLLIN, 0};
    prctl(PR_SET_TIMERSLACK, 1);
    for (;;) {
        long long left = 0;
        for (; first != end; first++) {
            struct packet *packet = &queue[first % QUEUE];
            if ((left = packet->due - now()) > 0)
                break;
            if (write(packet->fd, packet->data, packet->size) < 0)
                return 1;
        }
        struct timespec timeout = {left / SECOND, left % SECOND};
        if (ppoll(devices, end - first < QUEUE ? hosts : 0, first != end ? &timeout : NULL, NULL) < 1)
            continue;
        for (int i = 0; i < hosts && end - first < QUEUE; i++) {
            struct packet *packet = &queue[end % QUEUE];
            if (!devices[i].revents)
                continue;
            if ((packet->size = read(devices[i].fd, packet->data, MTU)) < 0)
                return 1;
            int host = packet->data[LAST_BYTE_OF_DESTINATION];
            if (packet->data[0] >> 4 == 4 && host >= 1 && host <= hosts) {
                packet->fd = devices[host - 1].fd;
                packet->due = now() + delay;
                end++;
            }
        }
    }
}
