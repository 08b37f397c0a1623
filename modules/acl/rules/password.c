#include "modules/acl/rules/acl.h"

#include <sodium.h>

/* Neither function of libsodium that is used here needs sodium_init(). */

struct acl_digest acl_digest_of(struct bytes password)
{
    struct acl_digest digest;
    crypto_hash_sha256(digest.at, password.size > 0 ? password.at : digest.at, password.size);
    return digest;
}

bool acl_password_fits(const struct acl_user *user, struct bytes password)
{
    struct acl_digest digest = acl_digest_of(password);
    bool fits = user->nopass;
    for (size_t i = 0; i < user->passwords.count; i++)
        fits |= crypto_verify_32(digest.at, user->passwords.at[i].at) == 0;
    return fits;
}
