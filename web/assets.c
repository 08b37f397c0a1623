/* The assembler reads the files in: no generator, no copy of a copy, and the bytes land in .rodata. */

#include "web/assets.h"

#include "base/hash.h"

#define EMBED(name, file)                                                                          \
    __asm__(".pushsection .rodata\n"                                                               \
            ".global " #name "_begin\n" #name "_begin:\n"                                          \
            ".incbin \"" WEB_FOLDER "/" file "\"\n"                                                \
            ".global " #name "_end\n" #name "_end:\n"                                              \
            ".byte 0\n"                                                                            \
            ".popsection\n");                                                                      \
    extern const uint8_t name##_begin[], name##_end[]

EMBED(web_index, "index.html");
EMBED(web_script, "dashboard.js");
EMBED(web_script_ask, "ask.js");
EMBED(web_script_binary, "binary.js");
EMBED(web_script_buckets, "buckets.js");
EMBED(web_script_charts, "charts.js");
EMBED(web_script_cluster, "cluster.js");
EMBED(web_script_contact, "contact.js");
EMBED(web_script_dom, "dom.js");
EMBED(web_script_format, "format.js");
EMBED(web_script_history, "history.js");
EMBED(web_script_hour, "hour.js");
EMBED(web_script_jobs, "jobs.js");
EMBED(web_script_keys, "keys.js");
EMBED(web_script_nodes, "nodes.js");
EMBED(web_script_ownership, "ownership.js");
EMBED(web_script_panels, "panels.js");
EMBED(web_script_rights, "rights.js");
EMBED(web_script_ring, "ring.js");
EMBED(web_script_scenario, "scenario.js");
EMBED(web_script_slow, "slow.js");
EMBED(web_script_tree, "tree.js");
EMBED(web_script_value, "value.js");
EMBED(web_script_verdict, "verdict.js");
EMBED(web_style, "dashboard.css");
EMBED(web_icon, "favicon.svg");

bool web_asset_find(struct bytes path, struct web_asset *asset_out)
{
    static const char script[] = "text/javascript; charset=utf-8";
    static const struct {
        const char *path, *type;
        const uint8_t *begin, *end;
    } assets[] = {
        {"/", "text/html; charset=utf-8", web_index_begin, web_index_end},
        {"/dashboard.js", script, web_script_begin, web_script_end},
        {"/ask.js", script, web_script_ask_begin, web_script_ask_end},
        {"/binary.js", script, web_script_binary_begin, web_script_binary_end},
        {"/buckets.js", script, web_script_buckets_begin, web_script_buckets_end},
        {"/charts.js", script, web_script_charts_begin, web_script_charts_end},
        {"/cluster.js", script, web_script_cluster_begin, web_script_cluster_end},
        {"/contact.js", script, web_script_contact_begin, web_script_contact_end},
        {"/dom.js", script, web_script_dom_begin, web_script_dom_end},
        {"/format.js", script, web_script_format_begin, web_script_format_end},
        {"/history.js", script, web_script_history_begin, web_script_history_end},
        {"/hour.js", script, web_script_hour_begin, web_script_hour_end},
        {"/jobs.js", script, web_script_jobs_begin, web_script_jobs_end},
        {"/keys.js", script, web_script_keys_begin, web_script_keys_end},
        {"/nodes.js", script, web_script_nodes_begin, web_script_nodes_end},
        {"/ownership.js", script, web_script_ownership_begin, web_script_ownership_end},
        {"/panels.js", script, web_script_panels_begin, web_script_panels_end},
        {"/rights.js", script, web_script_rights_begin, web_script_rights_end},
        {"/ring.js", script, web_script_ring_begin, web_script_ring_end},
        {"/scenario.js", script, web_script_scenario_begin, web_script_scenario_end},
        {"/slow.js", script, web_script_slow_begin, web_script_slow_end},
        {"/tree.js", script, web_script_tree_begin, web_script_tree_end},
        {"/value.js", script, web_script_value_begin, web_script_value_end},
        {"/verdict.js", script, web_script_verdict_begin, web_script_verdict_end},
        {"/dashboard.css", "text/css; charset=utf-8", web_style_begin, web_style_end},
        {"/favicon.svg", "image/svg+xml", web_icon_begin, web_icon_end},
    };
    for (size_t i = 0; i < sizeof assets / sizeof assets[0]; i++) {
        if (!bytes_equal(path, bytes_of_text(assets[i].path))) continue;
        struct bytes content = bytes_of(assets[i].begin, (size_t)(assets[i].end - assets[i].begin));
        *asset_out = (struct web_asset){
            .type = assets[i].type, .content = content, .version = hash64(0, content) | 1};
        return true;
    }
    return false;
}
