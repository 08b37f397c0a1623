#include "server/observe/ignored.h"

#include "base/logger.h"
#include "base/text.h"
#include "server/observe/settings.h"

/* A node checks the first ones itself, and sends their bits to other members, so the order is fixed. It compares the
 * last ones with those of range 0's leader. */
enum {
    REPLICAS,
    CHECKED_ALONE = 10,
    DATABASES = CHECKED_ALONE,
    REPLACE_AFTER,
    FORGET_AFTER,
    CHECKED
};

static const struct {
    const char *name, *why;
} checked[CHECKED] = {
    {"replicas", "set a higher number on all members, or run `duramen member replicas N`"},
    {"ranges", "the number was fixed when the cluster was created; remove the setting"},
    {"name", "the name was fixed at the first start; remove the setting"},
    {"initial-layout", "it applies only to a new cluster; `BUCKET SET` changes a layout"},
    {"memory", "the machine has too little memory; lower the setting"},
    {"connections", "the limit of open files is too low; raise it (ulimit -n)"},
    {"io-threads", "the limit of open files is too low; raise it (ulimit -n)"},
    {"peer", "a node with a password needs cluster-secret-file to open that port"},
    {"seccomp", "this system has no such filter, or the executables of jobs-dir would inherit it"},
    {"notify-keyspace-events", "a client has changed it for all members with CONFIG SET"},
    {"databases", "give all members the same value"},
    {"replace-after", "only that member's value is in force; give all members the same"},
    {"forget-after", "give all members the same value"},
};

static uint32_t differences(const struct node *node, const struct node_settings *settings)
{
    struct node_load leader = {0};
    uint16_t number = node_range_leader(node, META_RANGE);
    if (number != 0) (void)node_member_state(node, number, &leader);
    uint32_t ignored = settings->ignored & ((1U << CHECKED_ALONE) - 1);
    if (leader.settings.databases == 0 || settings->databases == 0) return ignored;
    return ignored | (uint32_t)(settings->databases != leader.settings.databases) << DATABASES |
        (uint32_t)(settings->replace_after_s != leader.settings.replace_after_s) << REPLACE_AFTER |
        (uint32_t)(settings->forget_after_s != leader.settings.forget_after_s) << FORGET_AFTER;
}

static const char *problem_of(uint32_t index)
{
    return index < CHECKED_ALONE ? "is not in force" : "differs from that of range 0's leader";
}

static const char *why_of(const struct node *node, uint32_t index)
{
    return index == REPLICAS && node_replicas_commanded(node)
        ? "`duramen member replicas` has set the number; remove the setting"
        : checked[index].why;
}

static const struct setting *setting_of(const struct server *server, uint32_t index)
{
    return settings_find(server->config.settings, checked[index].name);
}

static void log_difference(const struct server *server, uint32_t index)
{
    char room[SETTING_ROOM], message[VERDICT_NOTE_MAX];
    const struct setting *setting = setting_of(server, index);
    const char *in_force = setting_text(server, setting, room);
    snprintf(message, sizeof message, "the setting %s %s: %s", checked[index].name,
        problem_of(index), why_of(server->node, index));
    if (index < CHECKED_ALONE) {
        log_warn(message, "given=%s in_force=%s", setting->asked, in_force);
    } else {
        log_warn(message, "here=%s", in_force);
    }
}

struct node_settings ignored_check(struct server *server)
{
    const struct server_config *config = &server->config;
    const struct node *node = server->node;
    if (!node_is_announced(node)) return (struct node_settings){0};
    struct node_settings settings = {
        .replicas = setting_of(server, REPLICAS)->asked != NULL ? (uint8_t)config->replicas : 0,
        .databases = (uint16_t)config->databases,
        .replace_after_s = config->replace_after_s,
        .forget_after_s = config->forget_after_s};
    for (uint32_t i = 0; i < CHECKED_ALONE; i++)
        settings.ignored |= (uint16_t)(setting_is_ignored(server, setting_of(server, i)) << i);
    uint32_t found =
        node_serves(node, META_RANGE) ? settings.ignored : differences(node, &settings);
    for (uint32_t i = 0; i < CHECKED; i++) {
        if (((found & ~server->report.logged_settings) >> i & 1) != 0) log_difference(server, i);
    }
    server->report.logged_settings = found;
    return settings;
}

void ignored_add_notes(const struct server *server, const struct survey_member *members,
    uint32_t count, struct verdict *verdict)
{
    enum { NAMES_SIZE = 100 };
    const struct node *node = server->node;
    char names[CHECKED][NAMES_SIZE] = {""}, in_force[48];
    for (const struct survey_member *member = members; member < members + count; member++) {
        const struct node_settings *settings = &member->load.settings;
        uint32_t found = differences(node, settings);
        for (uint32_t i = 0; i < CHECKED; i++) {
            if ((found >> i & 1) == 0) continue;
            text_append(
                names[i], NAMES_SIZE, "%s%s", names[i][0] != '\0' ? ", " : "", member->name);
            if (i == REPLICAS) text_append(names[i], NAMES_SIZE, " (%u)", settings->replicas);
        }
    }
    snprintf(in_force, sizeof in_force, ", and the cluster's number is %u", node_replicas(node));
    for (uint32_t i = 0; i < CHECKED; i++) {
        if (names[i][0] == '\0') continue;
        NOTE(verdict, "the setting %s of %s %s%s: %s", checked[i].name, names[i], problem_of(i),
            i == REPLICAS ? in_force : "", why_of(node, i));
    }
}
