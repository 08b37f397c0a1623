#include "modules/acl/users_news.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/logger.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/membership/users.h"
#include "exec/call/module.h"
#include "exec/dispatch/bucket_request.h"
#include "modules/acl/users_requests.h"

/*   u8 USERS_WORD | u8 NEWS_WANTED | u64 version      go by this one, and say so
 *   u8 USERS_WORD | u8 NEWS_TAKEN | u64 version       the sender does
 *
 * The leader of range 0 is asked for its version as for a bucket: older programs answer that, too, and name none. */

enum { NEWS_WANTED = 1, NEWS_TAKEN, NEWS_SIZE = 10 };
#define AGAIN_NS UINT64_C(50000000) /* until something is said or asked again */

struct member_news {
    uint64_t has; /* as it has said */
    uint64_t wants; /* to be told when this node has it; 0: nothing */
};

struct users_news {
    ARRAY(struct member_news) members; /* by number */
    uint32_t wanting; /* of them */
    struct list spreadings;
    uint64_t told, told_ns; /* the newest version that was spread, and when last */
    uint64_t turn_ns; /* of the last turn */
    /* since the start, or the last doubt */
    uint64_t doubt_ns, asked_ns;
    struct rpc question;
    bool answered;
    uint64_t leaders; /* version, as answered */
    bool confirmed; /* this node has had that */
    bool resigned; /* it goes by what it last knew meanwhile */
};

static void begin_doubt(struct op_host *host, struct users_news *news)
{
    rpc_cancel(&news->question);
    news->answered = news->confirmed = news->resigned = false;
    news->doubt_ns = news->turn_ns = op_turn_ns(host);
    news->asked_ns = 0;
    host->users->patience_ns = news->doubt_ns + 2 * host->deadline_ns + AGAIN_NS;
    host->users_unsure = !host->users->heedless;
}

/* NULL: no memory. */
static struct users_news *news_of(struct op_host *host)
{
    struct users *users = host->users;
    if (users->news != NULL) return users->news;
    users->news = calloc(1, sizeof *users->news);
    if (users->news != NULL) begin_doubt(host, users->news);
    return users->news;
}

void users_turn_begins(struct op_host *host)
{
    struct users_news *news = host->users->news;
    if (news == NULL) return;
    uint64_t now_ns = op_turn_ns(host);
    if (now_ns - news->turn_ns > USERS_SILENCE_NS / 2 && !node_alone(host->node))
        begin_doubt(host, news);
    news->turn_ns = now_ns;
}

bool users_are_confirmed(const struct op_host *host)
{
    return host->users->whole && host->users->news != NULL && host->users->news->confirmed;
}

static bool has_version(const struct op_host *host, uint64_t version)
{
    return host->users->whole && host->users->version >= version;
}

/* ---- after a start ---- */

static void on_answer(void *ctx, struct rpc_reply *reply)
{
    struct op_host *host = ctx;
    struct users_news *news = host->users->news;
    if (rpc_failure(reply) != NULL) return;
    struct bytes rest = reply->reader.rest;
    enum { BEFORE = 2 + 8 + 8 + 1 }; /* what is said of the bucket */
    news->leaders = rest.size >= BEFORE + 8 ? load_u64(rest.at + BEFORE) : 0;
    news->answered = true;
    host->wake(host->ctx);
}

static void ask_leader(struct op_host *host, struct users_news *news, uint64_t now_ns)
{
    struct buffer body = {0};
    if (news->question.active || (news->asked_ns != 0 && now_ns - news->asked_ns < AGAIN_NS))
        return;
    forward_put_head(&body, FORWARD_BUCKET);
    codec_put_u8(&body, BUCKET_FIND);
    codec_put_text(&body, bytes_of_text("0"));
    struct rpc_options options = {.range = META_RANGE, .done = on_answer, .ctx = host};
    (void)!rpc_start(&news->question, host, options, &body); /* else it is asked again */
    news->asked_ns = now_ns;
}

static void confirm(struct op_host *host, struct users_news *news, uint64_t now_ns)
{
    enum node_users_trust trust = node_users_trust(host->node);
    news->confirmed =
        trust == NODE_USERS_CURRENT || (news->answered && has_version(host, news->leaders));
    if (news->confirmed) return;
    if (news->answered) {
        news->resigned = false; /* it knows that there are newer ones */
        node_users_want(host->node, 0, news->leaders);
        return;
    }
    ask_leader(host, news, now_ns);
    uint64_t enough_ns =
        trust == NODE_USERS_ASKABLE ? 2 * host->deadline_ns : host->deadline_ns / 2;
    if (news->resigned || trust == NODE_USERS_UNKNOWN || now_ns - news->doubt_ns < enough_ns)
        return;
    news->resigned = true;
    if (!users_are_used(host)) return;
    log_info("no majority can be reached to check for changed ACL users; this node uses the users "
             "that it last knew",
        "version=%llu", (unsigned long long)host->users->version);
}

/* ---- telling each other ---- */

/* NULL: no memory. */
static struct member_news *member_of(struct users_news *news, uint16_t number)
{
    while (news->members.count <= number) {
        struct member_news *member = ARRAY_ADD(&news->members);
        if (member == NULL) return NULL;
        *member = (struct member_news){0};
    }
    return &news->members.at[number];
}

static bool member_has(const struct users_news *news, uint16_t number, uint64_t version)
{
    return version == 0 ||
        (number < news->members.count && news->members.at[number].has >= version);
}

static void tell(struct op_host *host, uint16_t to, uint8_t what, uint64_t version)
{
    uint8_t message[NEWS_SIZE] = {USERS_WORD, what};
    store_u64(message + 2, version);
    node_tell(host->node, to, bytes_of(message, sizeof message), bytes_of("", 0));
}

static void users_told(struct op_host *host, uint16_t from, struct bytes message)
{
    struct users_news *news = host->users == NULL ? NULL : news_of(host);
    struct member_news *member = news == NULL ? NULL : member_of(news, from);
    if (member == NULL || message.size < NEWS_SIZE) return;
    uint64_t version = load_u64(message.at + 2);
    if (version > member->has) member->has = version; /* who tells of one has it */
    if (message.at[1] != NEWS_WANTED || version <= member->wants) return;
    news->wanting += member->wants == 0;
    member->wants = version;
}

static void answer_members(struct op_host *host, struct users_news *news)
{
    for (size_t number = 0; number < news->members.count && news->wanting > 0; number++) {
        struct member_news *member = &news->members.at[number];
        if (member->wants == 0) continue;
        if (has_version(host, member->wants)) {
            tell(host, (uint16_t)number, NEWS_TAKEN, host->users->version);
            member->wants = 0;
            news->wanting--;
        } else if (node_reaches(host->node, (uint16_t)number)) {
            node_users_want(host->node, (uint16_t)number, member->wants);
        }
    }
}

enum err users_spread(struct op_host *host, struct users_spreading *spreading)
{
    struct users_news *news = news_of(host);
    if (news == NULL) return ERR_NOMEM;
    spreading->began_ns = op_turn_ns(host);
    list_append(&news->spreadings, &spreading->link);
    host->wake(host->ctx);
    return OK;
}

/* Who is still waited for; 0: nobody. */
static uint16_t find_lagging(
    struct op_host *host, const struct users_spreading *spreading, uint64_t now_ns)
{
    uint64_t heard_ns;
    if (!has_version(host, spreading->version)) return node_number(host->node);
    for (uint16_t number = 0; (number = node_next_in_reach(host->node, number, &heard_ns)) != 0;) {
        if (heard_ns < spreading->began_ns) heard_ns = spreading->began_ns;
        if (!member_has(host->users->news, number, spreading->version) &&
            now_ns < heard_ns + USERS_SILENCE_NS)
            return number;
    }
    return 0;
}

static void tell_members(
    struct op_host *host, struct users_news *news, uint64_t version, uint64_t now_ns)
{
    uint64_t heard_ns;
    if (version <= news->told && now_ns - news->told_ns < AGAIN_NS) return;
    news->told = version;
    news->told_ns = now_ns;
    for (uint16_t number = 0; (number = node_next_in_reach(host->node, number, &heard_ns)) != 0;) {
        if (!member_has(news, number, version)) tell(host, number, NEWS_WANTED, version);
    }
}

static void spread(struct op_host *host, struct users_news *news, uint64_t now_ns)
{
    struct list over = {0};
    uint64_t newest = 0;
    LIST_EACH (&news->spreadings, struct users_spreading, link, spreading) {
        uint16_t lagging = find_lagging(host, spreading, now_ns);
        if (lagging != 0 && node_is_delayed_by(host->node, lagging)) spreading->began_ns = now_ns;
        bool late = now_ns >= spreading->began_ns + USERS_SILENCE_NS + host->deadline_ns;
        if (late || lagging == 0) {
            list_move_last(&over, &spreading->link);
        } else if (!has_version(host, spreading->version)) {
            node_users_want(host->node, 0, spreading->version);
        } else if (spreading->version > newest) {
            newest = spreading->version;
        }
    }
    if (newest != 0) tell_members(host, news, newest, now_ns);
    /* a client that goes on may end any other, which then leaves this list */
    while (over.first != NULL) {
        struct users_spreading *spreading = LIST_HEAD_OF(&over, struct users_spreading, link);
        list_remove(&spreading->link);
        spreading->done(spreading, find_lagging(host, spreading, now_ns));
    }
}

void users_turn(struct op_host *host)
{
    struct users_news *news = host->users == NULL ? NULL : news_of(host);
    if (news == NULL) return;
    uint64_t now_ns = op_turn_ns(host);
    users_turn_begins(host);
    users_refresh(host);
    if (!news->confirmed) confirm(host, news, now_ns);
    bool sure = host->users->whole && (news->confirmed || news->resigned);
    bool unsure = !sure && !host->users->heedless;
    if (unsure && !host->users_unsure) host->users->patience_ns = now_ns + host->deadline_ns;
    if (!unsure && host->users_unsure) host->wake(host->ctx);
    host->users_unsure = unsure;
    if (news->wanting > 0) answer_members(host, news);
    if (news->spreadings.count > 0) spread(host, news, now_ns);
}

static void on_close(struct op_host *host)
{
    struct users_news *news = host->users == NULL ? NULL : host->users->news;
    if (news != NULL) {
        rpc_cancel(&news->question);
        ASSERT(news->spreadings.count == 0);
        free(news->members.at);
        free(news);
        host->users->news = NULL;
    }
    users_close(host);
}

struct module users_module = {.turn = users_turn,
    .close = on_close,
    .requests = {[FORWARD_USERS] = users_execute},
    .message = users_told,
    .message_first = USERS_WORD,
    .message_last = USERS_WORD};
