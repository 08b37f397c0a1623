#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <sys/socket.h>

#include "tests/cluster/net/net_world.h"

/* The test plays the event loop that receives for a transport. */

static struct end sender, receiver;
static struct end *both[] = {&sender, &receiver};
static struct {
    struct link *link;
    int socket;
    uint32_t starts;
    size_t piece; /* of one receive */
} loop;
static uint8_t content[100000];

static void *start_stream(void *ctx, struct link *link, int socket)
{
    cr_assert_null(loop.link);
    loop.link = link;
    loop.socket = socket;
    loop.starts++;
    return ctx;
}

static void stop_stream(void *stream)
{
    cr_assert(stream == &loop && loop.link != NULL);
    loop.link = NULL;
}

static void receive(void)
{
    static uint8_t piece[sizeof content];
    ssize_t size;
    while (loop.link != NULL && (size = recv(loop.socket, piece, loop.piece, MSG_DONTWAIT)) > 0)
        net_nng_received(loop.link, bytes_of(piece, (size_t)size));
}

static bool has_frames(void *count)
{
    receive();
    net_nng_note_ready(&receiver.net);
    return receiver.frames >= *(uint64_t *)count;
}

static void send_frame(enum net_lane lane, size_t size)
{
    send_patiently(both, 2, &sender, 2, lane, bytes_of(content, size));
}

static void expect_frame(size_t size)
{
    cr_assert(wait_for(both, 2, has_frames, &(uint64_t){receiver.frames + 1}));
    const struct got *got = &receiver.got[receiver.got_count - 1];
    cr_assert_eq(got->size, size);
    cr_assert_arr_eq(receiver.bytes.at + got->offset, content, size);
}

static void start(void)
{
    struct net_identity first = identity_of('c', 1, 1), second = identity_of('c', 2, 1);
    for (size_t i = 0; i < sizeof content; i++)
        content[i] = (uint8_t)(i % 251);
    end_open(&sender, &first, "the secret of both");
    end_open(&receiver, &second, "the secret of both");
    receiver.keep = true;
    loop.piece = sizeof content;
    net_nng_set_reader(&receiver.net, (struct net_nng_reader){&loop, start_stream, stop_stream});
    cr_assert_eq(sender.net.set_peer(sender.net.ctx, 2, receiver.address), OK);
    for (enum net_lane lane = 0; lane < NET_LANES; lane++) {
        send_frame(lane, 8);
        expect_frame(8);
        cr_assert_eq(loop.starts, lane >= NET_DATA);
    }
}

static void stop(void)
{
    end_close(&sender);
    end_close(&receiver);
}

TestSuite(net_reader, .init = start, .fini = stop, .timeout = 600);

Test(net_reader, frames_arrive_whole_from_pieces_of_any_size)
{
    for (loop.piece = 7; loop.piece < sizeof content; loop.piece *= 10) {
        for (size_t size = 1; size <= sizeof content; size *= 10) {
            send_frame(NET_DATA, size);
            net_nng_note_ready(&receiver.net);
            cr_assert_eq(receiver.net.poll(receiver.net.ctx, 1), 0, "poll() has read the socket");
            expect_frame(size);
        }
    }
}

Test(net_reader, a_full_inbox_says_so_and_loses_nothing)
{
    uint64_t sent = receiver.frames;
    for (; !net_nng_is_full(&receiver.net); sent++) {
        cr_assert_lt(sent, 100000);
        send_frame(NET_DATA, 8);
        receive();
    }
    cr_assert(wait_for(both, 2, has_frames, &sent));
    cr_assert_not(net_nng_is_full(&receiver.net));
}

static bool is_reading_again(void *ctx)
{
    (void)ctx;
    send_frame(NET_DATA, 8);
    net_nng_note_ready(&receiver.net);
    return loop.link != NULL;
}

Test(net_reader, the_peer_connects_again_after_garbage_or_an_end)
{
    net_nng_received(loop.link, bytes_of(content, sizeof content));
    cr_assert_null(loop.link);
    cr_assert(wait_for(both, 2, is_reading_again, NULL));
    net_nng_ended(loop.link);
    cr_assert(wait_for(both, 2, is_reading_again, NULL));
    cr_assert_eq(loop.starts, 3);
    net_nng_set_reader(&receiver.net, (struct net_nng_reader){0});
    cr_assert_null(loop.link);
}
