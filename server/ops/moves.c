#include "cluster/codec/json_quote.h"
#include "server/ops/report_internal.h"

/* Moves in /status, of the whole cluster, and in /metrics, those that this node sends. */

enum { MOVES_SHOWN = 1024 };

static void name_of(
    struct writer *writer, struct server *server, const char *field, uint16_t number)
{
    const char *name = node_member_name(server->node, number);
    writer_line(writer, "\"%s\":", field);
    if (name == NULL)
        writer_line(writer, "\"#%u\"", number);
    else if (writer->err == OK)
        writer->err = json_quote(writer->out, bytes_of_text(name));
    writer_line(writer, ",");
}

static uint64_t seconds_left(const struct node_move *move)
{
    return move->bytes_left / move->rate + (move->bytes_left % move->rate != 0);
}

static void status_move(struct writer *writer, struct server *server, const struct node_move *move)
{
    writer_line(writer, "{\"range\":%u,", move->range);
    name_of(writer, server, "from", move->from);
    name_of(writer, server, "to", move->to);
    writer_line(writer,
        "\"bytes_done\":%llu,\"bytes_left\":%llu,\"rate\":%llu,\"seconds\":%u,\"paused\":%s,"
        "\"repair\":%s,\"eta_seconds\":",
        (unsigned long long)move->bytes_done, (unsigned long long)move->bytes_left,
        (unsigned long long)move->rate, move->seconds, move->paused ? "true" : "false",
        move->repair ? "true" : "false");
    if (move->rate == 0)
        writer_line(writer, "null}");
    else
        writer_line(writer, "%llu}", (unsigned long long)seconds_left(move));
}

void status_moves(struct writer *writer, struct server *server)
{
    struct node_move moves[MOVES_SHOWN];
    struct node_moving moving;
    uint32_t count = node_moves(server->node, moves, MOVES_SHOWN);
    node_moving(server->node, &moving);
    writer_line(writer, ",\"moves\":[");
    for (uint32_t i = 0; i < count && i < MOVES_SHOWN; i++) {
        if (i > 0) writer_line(writer, ",");
        status_move(writer, server, &moves[i]);
    }
    writer_line(writer,
        "],\"move_settings\":{\"paused\":%s,\"paused_all\":%s,\"limit\":%llu,\"default\":%s,"
        "\"at_once\":%u,\"rate_now\":%llu}",
        moving.settings.paused ? "true" : "false", moving.settings.paused_all ? "true" : "false",
        (unsigned long long)moving.settings.rate, moving.settings.chosen ? "false" : "true",
        moving.settings.at_once, (unsigned long long)moving.rate);
}

static void gauge(struct writer *writer, const char *name, const char *help, uint64_t value)
{
    writer_line(writer, "# HELP duramen_%s %s\n# TYPE duramen_%s gauge\nduramen_%s %llu\n", name,
        help, name, name, (unsigned long long)value);
}

static uint64_t value_of(const struct node_move *move, int which)
{
    switch (which) {
    case 0:
        return move->bytes_done;
    case 1:
        return move->bytes_left;
    case 2:
        return move->rate;
    default:
        return seconds_left(move);
    }
}

/* One series a move, as long as it lasts. */
static void metrics_each(
    struct writer *writer, struct server *server, const struct node_move *moves, uint32_t count)
{
    static const struct {
        const char *name, *help;
    } each[] = {
        {"move_done_bytes", "Sent of a range that is moved from this node."},
        {"move_left_bytes", "Still to be sent of it, estimated."},
        {"move_rate_bytes", "Bytes a second of it."},
        {"move_eta_seconds", "Until it is done, if the rate stays as it is."},
    };
    for (int which = 0; which < (int)COUNT_OF(each); which++) {
        writer_line(writer, "# HELP duramen_%s %s\n# TYPE duramen_%s gauge\n", each[which].name,
            each[which].help, each[which].name);
        for (uint32_t i = 0; i < count; i++) {
            const char *name = node_member_name(server->node, moves[i].to);
            if (which == 3 && moves[i].rate == 0) continue;
            writer_line(writer, "duramen_%s{range=\"%u\",to=\"%s\"} %llu\n", each[which].name,
                moves[i].range, name == NULL ? "" : name,
                (unsigned long long)value_of(&moves[i], which));
        }
    }
}

void metrics_moves(struct writer *writer, struct server *server)
{
    struct node_move moves[MOVES_SHOWN];
    struct node_moving moving;
    uint32_t all = node_moves(server->node, moves, MOVES_SHOWN), count = 0;
    node_moving(server->node, &moving);
    /* its own come first */
    while (count < all && count < MOVES_SHOWN && moves[count].from == moving.self)
        count++;
    gauge(writer, "moves", "Ranges on their way from this node to another one.", count);
    gauge(writer, "moves_paused", "1 while moves are paused.", moving.settings.paused);
    gauge(writer, "move_limit_bytes",
        "What this node may send of moves in a second at present; 0: no limit.", moving.rate);
    writer_line(writer,
        "# HELP duramen_moves_finished_total Ranges that were moved from this node.\n"
        "# TYPE duramen_moves_finished_total counter\nduramen_moves_finished_total %llu\n"
        "# HELP duramen_moved_bytes_total Bytes sent for that.\n"
        "# TYPE duramen_moved_bytes_total counter\nduramen_moved_bytes_total %llu\n",
        (unsigned long long)moving.finished, (unsigned long long)moving.bytes);
    metrics_each(writer, server, moves, count);
}
