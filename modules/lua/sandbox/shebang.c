/* The first line of a script ("#!lua flags=no-writes,allow-oom") or of a library ("#!lua name=mine"). */
#include "base/check.h"
#include "base/text.h"
#include "modules/lua/sandbox/script_internal.h"
#include "resp/answer.h"
#include "resp/resp.h"

static const char *const flag_names[] = {
    "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"};

const char *script_flag_name(enum script_flag flag)
{
    ASSERT(flag != 0 && flag <= SCRIPT_FLAG_LAST);
    return flag_names[__builtin_ctz(flag)];
}

unsigned shebang_flag(struct bytes name)
{
    for (unsigned flag = 1; flag <= SCRIPT_FLAG_LAST; flag <<= 1) {
        if (bytes_is_word(name, script_flag_name(flag))) return flag;
    }
    return 0;
}

bool shebang_name_is_valid(struct bytes name)
{
    bool sound = name.size > 0;
    for (size_t i = 0; sound && i < name.size; i++) {
        uint8_t byte = name.at[i], letter = byte | 0x20;
        sound = byte == '_' || (byte >= '0' && byte <= '9') || (letter >= 'a' && letter <= 'z');
    }
    return sound;
}

static bool refuse(struct answer *answer, const char *text, struct bytes word)
{
    return answer_error(answer, ANSWER_WRONG, "%s%.*s", text, (int)word.size,
        word.size > 0 ? (const char *)word.at : "");
}

static bool read_flags(struct bytes list, struct answer *answer, struct shebang *shebang)
{
    for (bool more = list.size > 0; more;) {
        struct bytes name;
        more = text_cut(&list, ',', &name);
        unsigned flag = shebang_flag(name);
        if (flag == 0 || !bytes_equal(name, bytes_of_text(script_flag_name(flag))))
            return refuse(answer, "Unexpected flag in script shebang: ", name);
        shebang->flags |= flag;
    }
    return true;
}

static bool read_plain(
    uint32_t count, const struct bytes *words, struct answer *answer, struct shebang *shebang)
{
    struct bytes option = bytes_of_text("flags=");
    if (!bytes_equal(words[0], bytes_of_text("#!lua"))) {
        return refuse(answer,
            "Could not find scripting engine. Unexpected engine in script shebang: ", words[0]);
    }
    shebang->flags = SCRIPT_DECLARED;
    for (uint32_t i = 1; i < count; i++) {
        if (!bytes_have_prefix(words[i], option))
            return refuse(answer, "Unknown lua shebang option: ", words[i]);
        if (!read_flags(bytes_skip(words[i], option.size), answer, shebang)) return false;
    }
    return true;
}

static bool read_library(
    uint32_t count, const struct bytes *words, struct answer *answer, struct shebang *shebang)
{
    const struct bytes none = {0};
    struct bytes option = bytes_of_text("name="), name = none, engine = bytes_skip(words[0], 2);
    for (uint32_t i = 1; i < count; i++) {
        if (words[i].size < option.size ||
            !bytes_equal_nocase(bytes_of(words[i].at, option.size), option))
            return refuse(answer, "Invalid metadata value given: ", words[i]);
        if (name.at != NULL) {
            return refuse(
                answer, "Invalid metadata value, name argument was given multiple times", none);
        }
        name = bytes_skip(words[i], option.size);
    }
    if (name.at == NULL) return refuse(answer, "Library name was not given", none);
    if (!shebang_name_is_valid(name)) return refuse(answer, "Library " NAME_RULE, none);
    if (!bytes_is_word(engine, "lua")) {
        return answer_error(answer, ANSWER_WRONG, "Engine '%.*s' not found", (int)engine.size,
            (const char *)engine.at);
    }
    if (buffer_append(&shebang->name, name.at, name.size) == OK) return true;
    return answer_error(answer, ANSWER_FAILED, "%s", err_text(ERR_NOMEM));
}

bool shebang_read(
    enum script_kind kind, struct bytes text, struct answer *answer, struct shebang *shebang_out)
{
    /* its words are quoted as those of an inline command */
    static const struct resp_limits limits = {.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = RESP_INLINE_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = RESP_INLINE_MAX};
    const struct bytes none = {0}, *words;
    struct resp_parser parser;
    const char *error;
    size_t size;
    uint32_t count;
    bool plain = kind == SCRIPT_PLAIN, sound;
    *shebang_out = (struct shebang){.code = text};
    if (!bytes_have_prefix(text, bytes_of_text("#!")))
        return plain || refuse(answer, "Missing library metadata", none);
    resp_parser_init(&parser);
    if (resp_parse(&parser, &limits, text, &size, &count, &words, &error) == RESP_COMMAND) {
        ASSERT(count > 0 && words[0].size >= 2);
        shebang_out->code = bytes_skip(text, size - 1);
        sound = (plain ? read_plain : read_library)(count, words, answer, shebang_out);
    } else if (parser.out_of_memory) {
        answer_error(answer, ANSWER_FAILED, "%s", err_text(ERR_NOMEM));
        sound = false;
    } else if (plain && memchr(text.at, '\n', text.size) != NULL) {
        sound = refuse(answer, "Invalid engine in script shebang", none);
    } else {
        sound = refuse(answer, plain ? "Invalid script shebang" : "Invalid library metadata", none);
    }
    resp_parser_deinit(&parser);
    return sound;
}

unsigned script_flags(struct bytes text)
{
    struct buffer error = {0};
    struct answer answer = {.format = resp_format(2), .out = &error};
    struct shebang shebang;
    bool sound = shebang_read(SCRIPT_PLAIN, text, &answer, &shebang);
    buffer_deinit(&error);
    return sound ? shebang.flags : 0;
}
