/* SHA-1, because the protocol names scripts by it. Nothing here relies on its strength.
 *
 * OpenSSL 3 deprecates SHA1_Init() in favour of EVP. But EVP allocates, and needs a provider that the system's
 * configuration may withhold, so it can fail. The functions used here work on the stack and cannot fail. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

#include "base/progress.h"
#include "modules/lua/sandbox/script.h"

void script_sha(struct bytes text, char sha_out[SCRIPT_SHA_SIZE + 1])
{
    SHA_CTX state;
    uint8_t digest[SHA_DIGEST_LENGTH];
    SHA1_Init(&state);
    while (text.size > PROGRESS_BYTES) {
        SHA1_Update(&state, bytes_take(&text, PROGRESS_BYTES).at, PROGRESS_BYTES);
        progress_report();
    }
    SHA1_Update(&state, text.at, text.size);
    SHA1_Final(digest, &state);
    bytes_hex(bytes_of(digest, sizeof digest), sha_out);
}
