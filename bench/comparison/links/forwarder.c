/* Carries IP packets between the TUN devices of the hosts that `network.py` creates.
 *
 * Usage: forwarder FILE FD...   The n-th descriptor is the device of host n, counted from 0.
 *
 * Packets of host 0, which runs the clients, pass at once. All others are delayed. Those from and
 * to one narrow host also wait for their turn on its link, and are dropped if its queue is full.
 * TCP therefore runs end to end, with its own windows and retransmissions. FILE is shared with
 * `network.py`, which changes the links and reads the counters at any time.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { MAX_HOSTS = 64, MTU = 9000, READS_PER_TURN = 64, DESTINATION_LAST_BYTE = 19 };
enum { OUTBOUND, INBOUND, OTHER, LANES };
static const int64_t SECOND_NS = 1000000000, SHORTEST_WAIT_NS = 100000;

struct shared {
    int64_t delay_ns, narrow_host, bytes_per_s, queue_ns;
    int64_t carried[LANES];
};

struct packet {
    struct packet *next;
    int64_t due_ns;
    ssize_t size;
    int device;
    uint8_t data[MTU];
};

/* The packets of a lane arrive in the order in which they were sent. */
struct lane {
    struct packet *first, *last;
    int64_t free_at_ns;
};

static volatile struct shared *shared;
static struct lane lanes[LANES];
static struct pollfd devices[MAX_HOSTS];
static int hosts;

static int64_t now_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND_NS + time.tv_nsec;
}

/* Returns whether the device took the packet. If not, the packet is lost, as on a real network. */
static int deliver(struct packet *packet) {
    int is_taken = write(packet->device, packet->data, packet->size) > 0;
    free(packet);
    return is_taken;
}

static void enqueue(int number, struct packet *packet) {
    struct lane *lane = &lanes[number];
    int64_t sent_ns = now_ns(), rate = number == OTHER ? 0 : shared->bytes_per_s;
    if (rate) {
        if (lane->free_at_ns - sent_ns > shared->queue_ns) {
            free(packet);
            return;
        }
        if (lane->free_at_ns > sent_ns) sent_ns = lane->free_at_ns;
        sent_ns = lane->free_at_ns = sent_ns + packet->size * SECOND_NS / rate;
    }
    packet->due_ns = sent_ns + shared->delay_ns;
    packet->next = NULL;
    *(lane->first ? &lane->last->next : &lane->first) = packet;
    lane->last = packet;
}

/* Reads one packet of a host. Returns 0 if there was none. */
static int receive(int from) {
    struct packet *packet = malloc(sizeof *packet);
    ssize_t size = packet->size = read(devices[from].fd, packet->data, MTU);
    int is_ipv4 = size > DESTINATION_LAST_BYTE && packet->data[0] >> 4 == 4;
    int to = is_ipv4 ? packet->data[DESTINATION_LAST_BYTE] - 100 : -1;
    if (to < 0 || to >= hosts) {
        free(packet);
        return size > 0;
    }
    packet->device = devices[to].fd;
    int64_t narrow = shared->narrow_host;
    if (from == 0 || to == 0) deliver(packet);
    else enqueue(from == narrow ? OUTBOUND : to == narrow ? INBOUND : OTHER, packet);
    return 1;
}

/* Delivers the packets that are due, and returns the time until the next one. */
static int64_t deliver_due(void) {
    int64_t at_ns = now_ns(), wait_ns = SECOND_NS - 1;
    for (int number = 0; number < LANES; number++) {
        struct packet *packet;
        while ((packet = lanes[number].first) && packet->due_ns <= at_ns) {
            lanes[number].first = packet->next;
            ssize_t size = packet->size;
            if (deliver(packet)) shared->carried[number] += size;
        }
        if (packet && packet->due_ns - at_ns < wait_ns) wait_ns = packet->due_ns - at_ns;
    }
    return wait_ns < SHORTEST_WAIT_NS ? SHORTEST_WAIT_NS : wait_ns;
}

int main(int count, char **arguments) {
    hosts = count - 2;
    if (hosts < 1 || hosts > MAX_HOSTS) return 2;
    int file = open(arguments[1], O_RDWR);
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) return 1;
    prctl(PR_SET_TIMERSLACK, 1000);
    for (int host = 0; host < hosts; host++) {
        devices[host] = (struct pollfd){.fd = atoi(arguments[host + 2]), .events = POLLIN};
        fcntl(devices[host].fd, F_SETFL, O_NONBLOCK);
    }
    for (;;) {
        ppoll(devices, hosts, &(struct timespec){.tv_nsec = deliver_due()}, NULL);
        for (int host = 0; host < hosts; host++) {
            int left = devices[host].revents ? READS_PER_TURN : 0;
            while (left-- && receive(host)) {}
        }
    }
}
