#define _GNU_SOURCE
#include "server/rejoin.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/hash.h"
#include "base/logger.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "server/peer.h"

enum { POLL_MS = 10, IMPATIENT_S = 5, PATH_SIZE = 4200 };

bool rejoin_save_peers(const struct folder *folder, const struct join_peer *peers, uint32_t count)
{
    char path[PATH_SIZE], fresh[PATH_SIZE];
    snprintf(path, sizeof path, "%s/peers", folder->path);
    snprintf(fresh, sizeof fresh, "%s/peers.new", folder->path);
    (void)unlink(fresh); /* whatever is there is not written through */
    FILE *file = fopen(fresh, "wxe");
    if (file == NULL) return false;
    bool written = true;
    for (uint32_t i = 0; i < count; i++)
        written = written && fprintf(file, "%u %s\n", peers[i].number, peers[i].address) > 0;
    return fclose(file) == 0 && written && rename(fresh, path) == 0;
}

void rejoin_note_peers(struct server *server, const struct folder *folder)
{
    struct node_member members[NODE_MEMBERS_MAX];
    struct join_peer peers[JOIN_PEERS_MAX] = {0};
    uint32_t total = node_members(server->node, members, NODE_MEMBERS_MAX), count = 0;
    for (uint32_t i = 0; i < total && i < NODE_MEMBERS_MAX && count < JOIN_PEERS_MAX; i++) {
        if (members[i].peer[0] == '\0' || strcmp(members[i].peer, "off") == 0) continue;
        peers[count].number = members[i].number;
        snprintf(peers[count++].address, sizeof peers->address, "%.79s", members[i].peer);
    }
    uint64_t hash = hash64(0, bytes_of(peers, count * sizeof *peers));
    if (count == 0 || !node_knows_level(server->node) || hash == server->peers_hash) return;
    /* an older or missing file only makes a later repair need the operator */
    if (rejoin_save_peers(folder, peers, count)) server->peers_hash = hash;
}

uint32_t rejoin_known_peers(const struct folder *folder, struct join_peer *out, uint32_t max)
{
    char path[PATH_SIZE], line[128];
    snprintf(path, sizeof path, "%s/peers", folder->path);
    FILE *file = fopen(path, "re");
    if (file == NULL) return 0;
    uint32_t count = 0;
    while (count < max && fgets(line, sizeof line, file) != NULL) {
        char *end;
        unsigned long number = strtoul(line, &end, 10);
        if (number == 0 || number > UINT16_MAX || *end != ' ') continue;
        end[1 + strcspn(end + 1, "\r\n ")] = '\0';
        size_t size = strlen(end + 1);
        if (size == 0 || size >= sizeof out->address) continue;
        out[count].number = (uint16_t)number;
        memcpy(out[count].address, end + 1, size + 1);
        count++;
    }
    fclose(file);
    return count;
}

/* The same damaged folder asks for the same new store, so that a repair that was cut off is gone on with. */
static void new_store_id(const struct folder_identity *identity, uint8_t id_out[16])
{
    struct bytes old = bytes_of(identity->node_id, sizeof identity->node_id);
    store_u64(id_out, hash64(identity->node_number + 1u, old));
    store_u64(id_out + 8, hash64(identity->node_number + 2u, old));
}

static bool ask(struct server *server, const struct join_request *request, bool patient,
    struct join_result *result_out)
{
    struct join *join = calloc(1, sizeof *join);
    if (join == NULL) return false;
    uint64_t patience_s = patient ? server->config.join_timeout_s : IMPATIENT_S;
    uint64_t until_ns = server_clock_ns(server) + patience_s * UINT64_C(1000000000);
    enum err err = ERR_AGAIN;
    char said[sizeof join->result.detail] = "";
    while (err != OK && server_clock_ns(server) < until_ns) {
        join_start(join, &server->io, request);
        /* a refusal may be for now only: the others may not have noticed yet that this node is down */
        while ((err = join_poll(join)) == ERR_AGAIN && server_clock_ns(server) < until_ns) {
            (void)poll(NULL, 0, POLL_MS);
        }
        if (err != ERR_PERMISSION) continue;
        if (strcmp(said, join->result.detail) != 0)
            log_warn(
                "the cluster does not let this node rejoin yet", "why=\"%s\"", join->result.detail);
        memcpy(said, join->result.detail, sizeof said);
        if (!patient) break;
        (void)poll(NULL, 0, 500);
    }
    *result_out = join->result;
    free(join);
    return err == OK;
}

bool rejoin_unfinished(const struct folder *folder)
{
    char aside[PATH_SIZE];
    snprintf(aside, sizeof aside, "%s/damaged-%u", folder->path, folder->identity.node_number);
    return access(aside, F_OK) == 0;
}

/* wal/ and db/ are kept under another name for whoever wants to look. The name says which member it was: while the
 * identity still says the same, the repair is not finished (rejoin_unfinished). */
static bool set_aside(struct folder *folder, uint16_t number)
{
    static const char *const names[] = {"wal", "db", "witness"};
    char aside[PATH_SIZE], from[PATH_SIZE], to[PATH_SIZE + 16];
    snprintf(aside, sizeof aside, "%s/damaged-%u", folder->path, number);
    if (mkdir(aside, 0700) != 0 && errno != EEXIST) return false;
    if (file_sync_folder(AT_FDCWD, folder->path) != OK) return false;
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        snprintf(from, sizeof from, "%s/%s", folder->path, names[i]);
        snprintf(to, sizeof to, "%s/%s", aside, names[i]);
        if (rename(from, to) != 0 && errno != ENOENT) return false;
    }
    bool made = (mkdir(folder->wal, 0700) == 0 || errno == EEXIST) &&
        (mkdir(folder->db, 0700) == 0 || errno == EEXIST);
    return made && folder_set_new(folder, true) == OK;
}

bool rejoin_find_seeds(const struct folder *folder, struct rejoin_seeds *seeds_out)
{
    uint32_t known = rejoin_known_peers(folder, seeds_out->peers, JOIN_PEERS_MAX), count = 0;
    for (const struct join_peer *peer = seeds_out->peers; peer < seeds_out->peers + known; peer++) {
        if (peer->number != folder->identity.node_number)
            seeds_out->addresses[count++] = peer->address;
    }
    seeds_out->addresses[count] = NULL;
    return count > 0;
}

bool rejoin_has_others(const struct folder *folder)
{
    struct rejoin_seeds seeds;
    return rejoin_find_seeds(folder, &seeds);
}

bool rejoin_folder(struct server *server, struct folder *folder, const char *why, bool patient)
{
    struct rejoin_seeds seeds;
    if (!rejoin_find_seeds(folder, &seeds) || server->io.net.ctx == NULL ||
        server->config.accept_loss != 0)
        return false;
    /* the advice after the semicolon, such as --accept-loss, is for a node without other copies */
    log_error("this node's data is damaged; asking the other members to rebuild it; check the disk",
        "data=%s why=\"%.*s\"", folder->path, (int)strcspn(why, ";"), why);
    struct join_request request = {.seeds = seeds.addresses,
        .name = folder->identity.name,
        .zone = server->config.zone == NULL ? "" : server->config.zone,
        .weight = (uint16_t)server->config.weight,
        .peer = peer_addresses(server)->peer,
        .resp = peer_addresses(server)->resp,
        .http = peer_addresses(server)->http,
        .rejoin_number = folder->identity.node_number};
    new_store_id(&folder->identity, request.store_id);
    memcpy(request.rejoin_store_id, folder->identity.node_id, 16);
    struct start_history starts;
    if (folder_count_start(folder, &starts) != OK) return false;
    request.incarnation = starts.count;
    struct join_result result;
    if (!ask(server, &request, patient, &result)) return false;
    uint16_t old = folder->identity.node_number;
    struct folder_identity identity = folder->identity;
    memcpy(identity.node_id, request.store_id, sizeof identity.node_id);
    identity.node_number = result.number;
    if (!set_aside(folder, old) || folder_rewrite_identity(folder, &identity) != OK) {
        output_complain(NULL, NULL, "%s: the damaged files cannot be set aside: %m", folder->path);
        return false;
    }
    log_warn("rebuilding this node's data from the other members",
        "data=%s name=%s number=%u was=%u", folder->path, identity.name, result.number, old);
    return true;
}
