#ifndef CLI_BACKUP_S3_PROFILE_H
#define CLI_BACKUP_S3_PROFILE_H

#include <jansson.h>

#include "base/input.h"

/* The selected profile in AWS's shared files, ~/.aws/config and ~/.aws/credentials. A section is a JSON object. Its
 * values are strings, or objects for groups of indented settings. After an error s3_reason() has the message. */

struct s3_profile {
    const char *name;
    json_t *settings; /* of both files; the credentials file wins */
    json_t *credentials; /* the profile's section in the credentials file, or NULL */
    json_t *services; /* the section that the setting `services` names, or NULL */
    /* [NAME] in config, or [profile NAME] in credentials: AWS's tools ignore them */
    json_t *misnamed;
    char flaw[INPUT_WHY_SIZE]; /* why AWS's tools would refuse the files; empty if they would not */
    bool may_have_endpoint; /* the files might name one if the flaw were corrected */
    bool
        has_endpoint_plugin; /* with it, the AWS CLI takes an endpoint_url under `s3 =` in the profile */
    json_t *files[2]; /* private */
};

/* Call s3_profile_deinit() afterwards, whatever the result. */
enum err s3_profile_read(struct s3_profile *profile_out) MUST_CHECK;
void s3_profile_deinit(struct s3_profile *profile);

/* Returns a variable of the environment, or `fallback` if it is unset or empty. */
const char *s3_setting(const char *variable, const char *fallback);
/* Returns a setting of a section or group, which may be NULL; "" if there is none. */
const char *s3_profile_get(const json_t *section, const char *name);

#endif
