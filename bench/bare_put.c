// The limit for bench/lone-put: processes that make only the system calls that a put needs.
//
// usage: bare_put DIRECTORY SECONDS write|echo|one|three
//   write  one durable write: a page with direct I/O into written space, and its sync
//   echo   one round trip between two processes on loopback
//   one    a client, and a server that answers after a durable write
//   three  as `one`, but the server also waits for the durable write of one of two followers
// It prints the mean time in microseconds.

#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PAGE_BYTES = 4096, REQUEST_BYTES = 320, FOLLOWERS_MAX = 2 };

static _Alignas(PAGE_BYTES) char page[PAGE_BYTES];

static void require(bool has_succeeded, const char *what) {
    if (!has_succeeded) {
        perror(what);
        exit(1);
    }
}

static double seconds_now(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static int open_log(void) {
    char name[] = "log-XXXXXX";
    int log = mkstemp(name);
    require(log >= 0, "creating a file");
    // Without direct I/O, the page cache is the best that the file system offers.
    fcntl(log, F_SETFL, O_DIRECT);
    return log;
}

static void write_durably(int log) {
    require(pwrite(log, page, PAGE_BYTES, 0) == PAGE_BYTES, "writing");
    require(fdatasync(log) == 0, "syncing");
}

// Connects two sockets over loopback.
static void connect_pair(int *near, int *far) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    require(bind(listener, (struct sockaddr *)&address, length) == 0, "binding");
    require(listen(listener, 1) == 0, "listening");
    require(getsockname(listener, (struct sockaddr *)&address, &length) == 0, "reading the port");
    *near = socket(AF_INET, SOCK_STREAM, 0);
    require(connect(*near, (struct sockaddr *)&address, length) == 0, "connecting");
    *far = accept(listener, NULL, NULL);
    int on = 1;
    require(setsockopt(*near, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0, "TCP_NODELAY");
    require(setsockopt(*far, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0, "TCP_NODELAY");
    close(listener);
}

// Waits until a follower has answered `requests` requests. Each answer is one byte.
static void await_follower(struct pollfd *followers, long *answers, long requests) {
    while (answers[0] < requests && answers[1] < requests) {
        require(poll(followers, FOLLOWERS_MAX, -1) > 0, "polling");
        for (int i = 0; i < FOLLOWERS_MAX; i++) {
            if (followers[i].revents) {
                ssize_t count = read(followers[i].fd, page, PAGE_BYTES);
                require(count > 0, "reading from a follower");
                answers[i] += count;
            }
        }
    }
}

// Starts a server that ends with this process, and returns the connection to it. `log` is -1 for a
// server that writes nothing.
static int start_server(int log, int follower_count) {
    int near, client;
    connect_pair(&near, &client);
    pid_t child = fork();
    require(child >= 0, "forking");
    if (child > 0) {
        close(client);
        return near;
    }
    close(near);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    struct pollfd followers[FOLLOWERS_MAX];
    long answers[FOLLOWERS_MAX] = {0};
    for (int i = 0; i < follower_count; i++) {
        followers[i] = (struct pollfd){.fd = start_server(open_log(), 0), .events = POLLIN};
    }
    for (long requests = 1; recv(client, page, REQUEST_BYTES, MSG_WAITALL) > 0; requests++) {
        for (int i = 0; i < follower_count; i++) {
            require(write(followers[i].fd, page, REQUEST_BYTES) == REQUEST_BYTES, "forwarding");
        }
        if (log >= 0) {
            write_durably(log);
        }
        if (follower_count > 0) {
            await_follower(followers, answers, requests);
        }
        // The leader may have ended before its slower follower.
        if (write(client, page, 1) != 1) {
            break;
        }
    }
    exit(0);
}

static void call(int server) {
    require(write(server, page, REQUEST_BYTES) == REQUEST_BYTES, "sending a request");
    require(read(server, page, 1) == 1, "reading a response");
}

static void print_mean(void (*step)(int), int descriptor, double seconds) {
    // The first step waits for the servers to start, and allocates their files' pages.
    step(descriptor);
    double began = seconds_now();
    long steps = 0;
    do {
        step(descriptor);
        steps++;
    } while (seconds_now() - began < seconds);
    printf("%f\n", (seconds_now() - began) * 1e6 / steps);
}

static int usage(void) {
    fputs("usage: bare_put DIRECTORY SECONDS write|echo|one|three\n", stderr);
    return 2;
}

int main(int count, char **arguments) {
    if (count != 4) {
        return usage();
    }
    require(chdir(arguments[1]) == 0, arguments[1]);
    double seconds = atof(arguments[2]);
    const char *mode = arguments[3];
    // A virtual disk may skip a page of zeros.
    memset(page, 1, PAGE_BYTES);
    if (strcmp(mode, "write") == 0) {
        print_mean(write_durably, open_log(), seconds);
    } else if (strcmp(mode, "echo") == 0) {
        print_mean(call, start_server(-1, 0), seconds);
    } else if (strcmp(mode, "one") == 0) {
        print_mean(call, start_server(open_log(), 0), seconds);
    } else if (strcmp(mode, "three") == 0) {
        print_mean(call, start_server(open_log(), FOLLOWERS_MAX), seconds);
    } else {
        return usage();
    }
    return 0;
}
