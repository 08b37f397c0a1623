#include "web/assets.h"

#include "base/hash.h"

static const uint8_t index_page[] = {
#embed "index.html"
};
static const uint8_t script_dashboard[] = {
#embed "dashboard.js"
};
static const uint8_t script_ask[] = {
#embed "ask.js"
};
static const uint8_t script_binary[] = {
#embed "binary.js"
};
static const uint8_t script_buckets[] = {
#embed "buckets.js"
};
static const uint8_t script_charts[] = {
#embed "charts.js"
};
static const uint8_t script_cluster[] = {
#embed "cluster.js"
};
static const uint8_t script_contact[] = {
#embed "contact.js"
};
static const uint8_t script_dom[] = {
#embed "dom.js"
};
static const uint8_t script_format[] = {
#embed "format.js"
};
static const uint8_t script_history[] = {
#embed "history.js"
};
static const uint8_t script_hour[] = {
#embed "hour.js"
};
static const uint8_t script_jobs[] = {
#embed "jobs.js"
};
static const uint8_t script_keys[] = {
#embed "keys.js"
};
static const uint8_t script_nodes[] = {
#embed "nodes.js"
};
static const uint8_t script_ownership[] = {
#embed "ownership.js"
};
static const uint8_t script_panels[] = {
#embed "panels.js"
};
static const uint8_t script_rights[] = {
#embed "rights.js"
};
static const uint8_t script_ring[] = {
#embed "ring.js"
};
static const uint8_t script_scenario[] = {
#embed "scenario.js"
};
static const uint8_t script_activity[] = {
#embed "activity.js"
};
static const uint8_t script_tree[] = {
#embed "tree.js"
};
static const uint8_t script_value[] = {
#embed "value.js"
};
static const uint8_t script_verdict[] = {
#embed "verdict.js"
};
static const uint8_t script_big[] = {
#embed "big.js"
};
static const uint8_t script_dialog[] = {
#embed "dialog.js"
};
static const uint8_t script_document[] = {
#embed "document.js"
};
static const uint8_t script_kinds[] = {
#embed "kinds.js"
};
static const uint8_t script_prompt[] = {
#embed "prompt.js"
};
static const uint8_t script_resp[] = {
#embed "resp.js"
};
static const uint8_t script_save[] = {
#embed "save.js"
};
static const uint8_t script_search[] = {
#embed "search.js"
};
static const uint8_t script_string[] = {
#embed "string.js"
};
static const uint8_t style[] = {
#embed "dashboard.css"
};
static const uint8_t icon[] = {
#embed "favicon.svg"
};

bool web_asset_find(struct bytes path, struct web_asset *asset_out)
{
    static const char script[] = "text/javascript; charset=utf-8";
    static const struct {
        const char *path, *type;
        const uint8_t *at;
        size_t size;
    } assets[] = {
        {"/", "text/html; charset=utf-8", index_page, sizeof index_page},
        {"/dashboard.js", script, script_dashboard, sizeof script_dashboard},
        {"/ask.js", script, script_ask, sizeof script_ask},
        {"/binary.js", script, script_binary, sizeof script_binary},
        {"/buckets.js", script, script_buckets, sizeof script_buckets},
        {"/charts.js", script, script_charts, sizeof script_charts},
        {"/cluster.js", script, script_cluster, sizeof script_cluster},
        {"/contact.js", script, script_contact, sizeof script_contact},
        {"/dom.js", script, script_dom, sizeof script_dom},
        {"/format.js", script, script_format, sizeof script_format},
        {"/history.js", script, script_history, sizeof script_history},
        {"/hour.js", script, script_hour, sizeof script_hour},
        {"/jobs.js", script, script_jobs, sizeof script_jobs},
        {"/keys.js", script, script_keys, sizeof script_keys},
        {"/nodes.js", script, script_nodes, sizeof script_nodes},
        {"/ownership.js", script, script_ownership, sizeof script_ownership},
        {"/panels.js", script, script_panels, sizeof script_panels},
        {"/rights.js", script, script_rights, sizeof script_rights},
        {"/ring.js", script, script_ring, sizeof script_ring},
        {"/scenario.js", script, script_scenario, sizeof script_scenario},
        {"/activity.js", script, script_activity, sizeof script_activity},
        {"/tree.js", script, script_tree, sizeof script_tree},
        {"/value.js", script, script_value, sizeof script_value},
        {"/verdict.js", script, script_verdict, sizeof script_verdict},
        {"/big.js", script, script_big, sizeof script_big},
        {"/dialog.js", script, script_dialog, sizeof script_dialog},
        {"/document.js", script, script_document, sizeof script_document},
        {"/kinds.js", script, script_kinds, sizeof script_kinds},
        {"/prompt.js", script, script_prompt, sizeof script_prompt},
        {"/resp.js", script, script_resp, sizeof script_resp},
        {"/save.js", script, script_save, sizeof script_save},
        {"/search.js", script, script_search, sizeof script_search},
        {"/string.js", script, script_string, sizeof script_string},
        {"/dashboard.css", "text/css; charset=utf-8", style, sizeof style},
        {"/favicon.svg", "image/svg+xml", icon, sizeof icon},
    };
    for (size_t i = 0; i < sizeof assets / sizeof assets[0]; i++) {
        if (!bytes_equal(path, bytes_of_text(assets[i].path))) continue;
        struct bytes content = bytes_of(assets[i].at, assets[i].size);
        *asset_out = (struct web_asset){
            .type = assets[i].type, .content = content, .version = hash64(0, content) | 1};
        return true;
    }
    return false;
}
