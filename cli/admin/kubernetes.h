#ifndef CLI_ADMIN_KUBERNETES_H
#define CLI_ADMIN_KUBERNETES_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

/* What a pod of the Helm chart asks the Kubernetes API, with the token of its service account. Both calls block. They
 * return ERR_PERMISSION if the pod has no token or is refused, ERR_NOT_FOUND if there is no such object, and ERR_AGAIN
 * for a fault that may pass. `why_out` then has a sentence. */

enum { KUBERNETES_WHY_SIZE = 640 };

/* Gets the number of pods that the StatefulSet should have. */
enum err kubernetes_replicas(
    const char *stateful_set, int64_t *replicas_out, char why_out[KUBERNETES_WHY_SIZE]) MUST_CHECK;
/* Gets the zone of the pod's machine, or "" if that has none. The service's EndpointSlices tell it, and reading them
 * needs no permission beyond the namespace. ERR_AGAIN also if they do not list the pod yet. */
enum err kubernetes_zone(const char *service, const char *pod, char *zone_out, size_t zone_size,
    char why_out[KUBERNETES_WHY_SIZE]) MUST_CHECK;

#endif
