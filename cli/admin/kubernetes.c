#define _GNU_SOURCE
#include "cli/admin/kubernetes.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/input.h"
#include "base/text.h"
#include "cli/common/operator.h"

#define ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"

enum { TOKEN_MAX = 16 << 10, WITHIN_MS = 5000 };

/* Appends the first line of a file of the service account. */
static enum err add_line(struct buffer *out, const char *path, char why_out[KUBERNETES_WHY_SIZE])
{
    struct input file;
    enum err err = input_read(path, TOKEN_MAX, INPUT_TEXT | INPUT_FIRST_LINE, &file);
    struct bytes text = buffer_view(&file.content), line = {0};
    if (err == OK && text_line(&text, &line)) codec_put_bytes(out, line);
    input_deinit(&file);
    if (err == OK) return OK;
    return err_explain(ERR_PERMISSION, why_out, KUBERNETES_WHY_SIZE, "%s %s", path, file.why);
}

static enum err send_request(const char *path, const char *authorization, json_t **object_out,
    char why_out[KUBERNETES_WHY_SIZE])
{
    const char *host = secure_getenv("KUBERNETES_SERVICE_HOST");
    const char *port = secure_getenv("KUBERNETES_SERVICE_PORT");
    if (host == NULL || port == NULL) {
        return err_explain(ERR_PERMISSION, why_out, KUBERNETES_WHY_SIZE,
            "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set");
    }
    char address[OPTION_ADDRESS_SIZE];
    snprintf(address, sizeof address, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, port);
    struct client_login login = {.access.ca = ACCOUNT "ca.crt"};
    struct client_request request = {.node = address,
        .path = path,
        .login = &login,
        .field = authorization,
        .within_ms = WITHIN_MS,
        .hurries = true};
    enum err err = client_send(&request);
    *object_out = operator_json(&request);
    if (err == OK && *object_out != NULL) return OK;
    json_decref(*object_out);
    if (err != ERR_PERMISSION) err = request.status == 404 ? ERR_NOT_FOUND : ERR_AGAIN;
    if (request.status == 0) {
        return err_explain(err, why_out, KUBERNETES_WHY_SIZE,
            "the Kubernetes API at %s cannot be reached", address);
    }
    return err_explain(err, why_out, KUBERNETES_WHY_SIZE,
        "the Kubernetes API answers HTTP %ld for %s", request.status, path);
}

/* Gets /apis/GROUP/v1/namespaces/NAMESPACE/ followed by `front`, `name` and `back`. The kubelet renews the token, so
 * each request reads it. */
static enum err get_object(const char *group, const char *front, const char *name, const char *back,
    json_t **object_out, char why_out[KUBERNETES_WHY_SIZE])
{
    struct buffer path = {0}, authorization = {0};
    buffer_printf(&path, "/apis/%s/v1/namespaces/", group);
    buffer_printf(&authorization, "Authorization: Bearer ");
    enum err err = add_line(&authorization, ACCOUNT "token", why_out);
    if (err == OK) err = add_line(&path, ACCOUNT "namespace", why_out);
    buffer_printf(&path, "/%s%s%s%c", front, name, back, '\0');
    codec_put_u8(&authorization, 0);
    if (err == OK && (path.failed || authorization.failed))
        err = err_explain(ERR_AGAIN, why_out, KUBERNETES_WHY_SIZE, "%s", err_text(ERR_NOMEM));
    if (err == OK)
        err = send_request((char *)path.at, (char *)authorization.at, object_out, why_out);
    buffer_deinit(&path);
    buffer_deinit(&authorization);
    return err;
}

enum err kubernetes_replicas(
    const char *stateful_set, int64_t *replicas_out, char why_out[KUBERNETES_WHY_SIZE])
{
    json_t *scale = NULL;
    TRY(get_object("apps", "statefulsets/", stateful_set, "/scale", &scale, why_out));
    *replicas_out = number_of(json_object_get(scale, "spec"), "replicas"); /* absent means 0 */
    json_decref(scale);
    return OK;
}

enum err kubernetes_zone(const char *service, const char *pod, char *zone_out, size_t zone_size,
    char why_out[KUBERNETES_WHY_SIZE])
{
    json_t *list = NULL;
    TRY(get_object("discovery.k8s.io", "endpointslices?labelSelector=kubernetes.io/service-name%3D",
        service, "", &list, why_out));
    const json_t *slices = json_object_get(list, "items");
    /* a service has a slice from its creation on, even without pods */
    enum err err = err_explain(json_array_size(slices) == 0 ? ERR_NOT_FOUND : ERR_AGAIN, why_out,
        KUBERNETES_WHY_SIZE, "the service %s does not list the pod %s", service, pod);
    JSON_EACH (slices, slice) {
        JSON_EACH (json_object_get(slice, "endpoints"), endpoint) {
            if (!text_is(json_object_get(endpoint, "targetRef"), "name", pod)) continue;
            const char *zone = json_string_value(json_object_get(endpoint, "zone"));
            snprintf(zone_out, zone_size, "%s", zone != NULL ? zone : "");
            err = OK;
        }
    }
    json_decref(list);
    return err;
}
