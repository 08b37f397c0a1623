/* SHA-1 (FIPS 180-4), because the protocol names scripts by it. Nothing here relies on its strength. */
#include "modules/lua/sandbox/script.h"

enum { BLOCK_SIZE = 64, LENGTH_SIZE = 8, WORDS = 5 };

static uint32_t rotate(uint32_t word, int count)
{
    return word << count | word >> (32 - count);
}

static void add_block(uint32_t state[WORDS], const uint8_t *block)
{
    uint32_t words[16], a = state[0], b = state[1], c = state[2], d = state[3], e = state[4];
#pragma GCC unroll 80
    for (size_t i = 0; i < 80; i++) {
        uint32_t word = i < 16 ? __builtin_bswap32(load_u32(block + 4 * i))
                               : rotate(words[(i - 3) % 16] ^ words[(i - 8) % 16] ^
                                         words[(i - 14) % 16] ^ words[i % 16],
                                     1);
        uint32_t mixed = i < 20 ? (d ^ (b & (c ^ d))) + 0x5a827999
            : i < 40            ? (b ^ c ^ d) + 0x6ed9eba1
            : i < 60            ? ((b & c) | (d & (b | c))) + 0x8f1bbcdc
                                : (b ^ c ^ d) + 0xca62c1d6;
        uint32_t next = rotate(a, 5) + mixed + e + word;
        words[i % 16] = word;
        e = d;
        d = c;
        c = rotate(b, 30);
        b = a;
        a = next;
    }
    state[0] += a;
    state[1] += b;
    state[2] += c;
    state[3] += d;
    state[4] += e;
}

void script_sha(struct bytes text, char sha_out[SCRIPT_SHA_SIZE + 1])
{
    uint32_t state[WORDS] = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
    uint8_t tail[2 * BLOCK_SIZE] = {0};
    struct bytes rest = text;
    for (; rest.size >= BLOCK_SIZE; rest = bytes_skip(rest, BLOCK_SIZE))
        add_block(state, rest.at);
    if (rest.size > 0) memcpy(tail, rest.at, rest.size);
    tail[rest.size] = 0x80;
    size_t size = round_up(rest.size + 1 + LENGTH_SIZE, BLOCK_SIZE);
    store_u64_be(tail + size - LENGTH_SIZE, (uint64_t)text.size * 8);
    for (size_t done = 0; done < size; done += BLOCK_SIZE)
        add_block(state, tail + done);
    for (size_t i = 0; i < WORDS; i++)
        state[i] = __builtin_bswap32(state[i]);
    bytes_hex(bytes_of(state, sizeof state), sha_out);
}
