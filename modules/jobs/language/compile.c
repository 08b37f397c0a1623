/* From the text of a program to its instructions in one pass: each function reads one form of the grammar
 * (docs/JOBS.md) and writes what it means. After the first mistake the text counts as ended, so that all of them
 * return without asking. */

#include <stdlib.h>

#include "modules/jobs/language/lexer.h"
#include "modules/jobs/language/program_internal.h"

struct compiler {
    struct lexer lexer;
    struct token token; /* the next one */
    uint32_t line; /* of the one before it */
    unsigned depth;
    struct bytes variables[JOB_VARIABLES_MAX]; /* their names */
    uint32_t variable_count;
    struct job_program *program;
    struct job_fault *fault;
    enum err err;
};

static const struct function {
    const char *name;
    enum job_code code;
    bool of_key; /* takes a key first, and so many values: */
    unsigned values;
    enum job_use use; /* with JOB_USE and its like */
} functions[] = {
    {.name = "get", .code = JOB_GET, .of_key = true},
    {.name = "exists", .code = JOB_EXISTS, .of_key = true},
    {.name = "ttl", .code = JOB_TTL, .of_key = true},
    {.name = "number", .code = JOB_NUMBER, .values = 1},
    {.name = "text", .code = JOB_TEXT, .values = 1},
    {.name = "length", .code = JOB_LENGTH, .values = 1},
    {.name = "find", .code = JOB_FIND, .values = 2},
    {.name = "substring", .code = JOB_SUBSTRING, .values = 3},
    {.name = "compare", .code = JOB_COMPARE, .values = 2},
    {.name = "now", .code = JOB_NOW},
    {"type", JOB_USE, true, 0, JOB_USE_TYPE},
    {"count", JOB_USE, true, 0, JOB_USE_COUNT},
    {"element", JOB_USE_ONE, true, 1, JOB_USE_ELEMENT},
    {"expire", JOB_USE_ONE, true, 1, JOB_USE_EXPIRE},
    {"hget", JOB_USE_ONE, true, 1, JOB_USE_HGET},
    {"hset", JOB_USE_TWO, true, 2, JOB_USE_HSET},
    {"hdel", JOB_USE_ONE, true, 1, JOB_USE_HDEL},
    {"sismember", JOB_USE_ONE, true, 1, JOB_USE_SISMEMBER},
    {"sadd", JOB_USE_ONE, true, 1, JOB_USE_SADD},
    {"srem", JOB_USE_ONE, true, 1, JOB_USE_SREM},
    {"zscore", JOB_USE_ONE, true, 1, JOB_USE_ZSCORE},
    {"zrank", JOB_USE_ONE, true, 1, JOB_USE_ZRANK},
    {"zadd", JOB_USE_TWO, true, 2, JOB_USE_ZADD},
    {"zrem", JOB_USE_ONE, true, 1, JOB_USE_ZREM},
    {"lpush", JOB_USE_ONE, true, 1, JOB_USE_LPUSH},
    {"rpush", JOB_USE_ONE, true, 1, JOB_USE_RPUSH},
    {"lpop", JOB_USE, true, 0, JOB_USE_LPOP},
    {"rpop", JOB_USE, true, 0, JOB_USE_RPOP},
};

/* Who binds more strongly has the higher rank. */
enum rank { RANK_OR, RANK_AND, RANK_NOT, RANK_COMPARISON, RANK_JOIN, RANK_SUM, RANK_PRODUCT };

static const struct binary {
    const char *sign;
    enum rank rank;
    enum job_code code;
} operators[] = {
    {"or", RANK_OR, JOB_OR},
    {"and", RANK_AND, JOB_AND},
    {"==", RANK_COMPARISON, JOB_EQUAL},
    {"!=", RANK_COMPARISON, JOB_NOT_EQUAL},
    {"<", RANK_COMPARISON, JOB_LESS},
    {"<=", RANK_COMPARISON, JOB_LESS_EQUAL},
    {">", RANK_COMPARISON, JOB_GREATER},
    {">=", RANK_COMPARISON, JOB_GREATER_EQUAL},
    {"..", RANK_JOIN, JOB_JOIN},
    {"+", RANK_SUM, JOB_ADD},
    {"-", RANK_SUM, JOB_SUBTRACT},
    {"*", RANK_PRODUCT, JOB_MULTIPLY},
    {"/", RANK_PRODUCT, JOB_DIVIDE},
    {"%", RANK_PRODUCT, JOB_REMAINDER},
};

/* ---- words ---- */

static void give_up(struct compiler *compiler, enum err err)
{
    if (compiler->err == OK) compiler->err = err;
    compiler->token = (struct token){.kind = TOKEN_END};
    compiler->lexer.rest.size = 0;
}

/* How many bytes of a word stand in a complaint. */
static int shown(const struct token *token)
{
    enum { SHOWN_MAX = 40 };
    return token->bytes.size < SHOWN_MAX ? (int)token->bytes.size : SHOWN_MAX;
}

/* `sentence` is about the next word. */
static void complain(struct compiler *compiler, const char *sentence)
{
    const struct token *token = &compiler->token;
    const char *colon = token->bytes.size > 0 ? ": " : "";
    if (compiler->err == OK) {
        job_fault_set(compiler->fault, token->line, "%s%s%.*s", sentence, colon, shown(token),
            (const char *)token->bytes.at);
    }
    give_up(compiler, ERR_INVALID);
}

static void miss(struct compiler *compiler, const char *what)
{
    const struct token *token = &compiler->token;
    if (compiler->err == OK && token->kind == TOKEN_END) {
        job_fault_set(compiler->fault, token->line, "%s is missing at the end", what);
    } else if (compiler->err == OK) {
        job_fault_set(compiler->fault, token->line, "%s is missing before %.*s", what, shown(token),
            (const char *)token->bytes.at);
    }
    give_up(compiler, ERR_INVALID);
}

static void advance(struct compiler *compiler)
{
    compiler->line = compiler->token.line;
    const char *wrong = lexer_next(&compiler->lexer, &compiler->token);
    if (wrong != NULL) complain(compiler, wrong);
}

static bool is(const struct compiler *compiler, const char *word)
{
    return (compiler->token.kind == TOKEN_NAME || compiler->token.kind == TOKEN_SIGN) &&
        bytes_equal(compiler->token.bytes, bytes_of_text(word));
}

static bool take(struct compiler *compiler, const char *word)
{
    bool taken = is(compiler, word);
    if (taken) advance(compiler);
    return taken;
}

/* `what`: how a complaint calls it. */
static void expect(struct compiler *compiler, const char *word, const char *what)
{
    if (!take(compiler, word)) miss(compiler, what);
}

static bool enter(struct compiler *compiler)
{
    if (compiler->depth == JOB_DEPTH_MAX) {
        complain(compiler, "there are too many nested brackets and blocks");
        return false;
    }
    compiler->depth++;
    return true;
}

/* ---- instructions ---- */

static uint32_t emit(struct compiler *compiler, enum job_code code, uint32_t operand)
{
    struct job_program *program = compiler->program;
    struct job_op *op = ARRAY_ADD(&program->ops);
    if (op == NULL) {
        give_up(compiler, ERR_NOMEM);
        return 0;
    }
    *op = (struct job_op){.code = code, .operand = operand, .line = compiler->line};
    return (uint32_t)(program->ops.count - 1);
}

/* The jump goes to what is emitted next. */
static void land(struct compiler *compiler, uint32_t jump)
{
    struct job_program *program = compiler->program;
    if (compiler->err == OK) program->ops.at[jump].operand = (uint32_t)program->ops.count;
}

static void push(struct compiler *compiler, struct job_value value)
{
    struct job_program *program = compiler->program;
    struct job_value *constant = ARRAY_ADD(&program->constants);
    if (constant == NULL) {
        give_up(compiler, ERR_NOMEM);
        return;
    }
    *constant = value;
    emit(compiler, JOB_PUSH, (uint32_t)(program->constants.count - 1));
}

/* ---- expressions ---- */

static void expression(struct compiler *compiler, enum rank least);

static void whole_expression(struct compiler *compiler)
{
    expression(compiler, RANK_OR);
}

/* KEY[number], of which the number stays on the stack */
static void key(struct compiler *compiler)
{
    expect(compiler, "KEY", "a key, such as KEY[1],");
    expect(compiler, "[", "[ and the number of a key");
    whole_expression(compiler);
    expect(compiler, "]", "a ]");
}

/* The next word is its bracket. True: it writes. */
static bool call(struct compiler *compiler, struct bytes name)
{
    const struct function *function = NULL;
    for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
        if (bytes_equal(name, bytes_of_text(functions[i].name))) function = &functions[i];
    }
    if (function == NULL) {
        compiler->token.bytes = name;
        complain(compiler, "there is no such function");
        return false;
    }
    advance(compiler);
    if (function->of_key) key(compiler);
    for (unsigned i = 0; i < function->values; i++) {
        if (i > 0 || function->of_key) expect(compiler, ",", "a comma and another value");
        whole_expression(compiler);
    }
    expect(compiler, ")", "a )");
    emit(compiler, function->code, function->use);
    bool writes = function->use >= JOB_USE_EXPIRE;
    if (writes) compiler->program->writes = true;
    if (function->code >= JOB_USE) compiler->program->uses_collections = true;
    return writes;
}

static uint32_t find_variable(const struct compiler *compiler, struct bytes name)
{
    uint32_t index = 0;
    while (index < compiler->variable_count && !bytes_equal(compiler->variables[index], name))
        index++;
    return index;
}

static void load(struct compiler *compiler, const struct token *name)
{
    uint32_t variable = find_variable(compiler, name->bytes);
    if (variable == compiler->variable_count) {
        compiler->token = *name;
        complain(compiler, "nothing has this name here");
    } else {
        emit(compiler, JOB_LOAD, variable);
    }
}

static void named(struct compiler *compiler)
{
    struct token name = compiler->token;
    if (is(compiler, "KEY")) {
        key(compiler);
        emit(compiler, JOB_KEY, 0);
        return;
    }
    advance(compiler);
    if (bytes_equal(name.bytes, bytes_of_text("ARG"))) {
        expect(compiler, "[", "[ and the number of an argument");
        whole_expression(compiler);
        expect(compiler, "]", "a ]");
        emit(compiler, JOB_ARG, 0);
    } else if (bytes_equal(name.bytes, bytes_of_text("KEYS"))) {
        emit(compiler, JOB_KEY_COUNT, 0);
    } else if (bytes_equal(name.bytes, bytes_of_text("ARGS"))) {
        emit(compiler, JOB_ARG_COUNT, 0);
    } else if (bytes_equal(name.bytes, bytes_of_text("null"))) {
        push(compiler, (struct job_value){.type = JOB_NULL});
    } else if (is(compiler, "(")) {
        (void)call(compiler, name.bytes);
    } else {
        load(compiler, &name);
    }
}

static void operand(struct compiler *compiler)
{
    unsigned minuses = 0;
    while (take(compiler, "-"))
        minuses++;
    if (!enter(compiler)) return;
    struct token token = compiler->token;
    if (token.kind == TOKEN_INTEGER) {
        advance(compiler);
        push(compiler, (struct job_value){.type = JOB_INTEGER, .integer = token.integer});
    } else if (token.kind == TOKEN_TEXT) {
        advance(compiler);
        push(compiler, (struct job_value){.type = JOB_BYTES, .bytes = token.bytes});
    } else if (token.kind == TOKEN_NAME) {
        named(compiler);
    } else {
        expect(compiler, "(", "a value");
        whole_expression(compiler);
        expect(compiler, ")", "a )");
    }
    compiler->depth--;
    while (minuses-- > 0)
        emit(compiler, JOB_NEGATE, 0);
}

/* The next word as an operator of at least this rank, or NULL. */
static const struct binary *next_operator(const struct compiler *compiler, enum rank least)
{
    for (size_t i = 0; i < sizeof operators / sizeof *operators; i++) {
        if (operators[i].rank >= least && is(compiler, operators[i].sign)) return &operators[i];
    }
    return NULL;
}

/* Up to the next operator of a lower rank. */
static void expression(struct compiler *compiler, enum rank least)
{
    unsigned nots = 0;
    while (least <= RANK_NOT && take(compiler, "not"))
        nots++;
    if (nots > 0) {
        expression(compiler, RANK_COMPARISON);
    } else {
        operand(compiler);
    }
    while (nots-- > 0)
        emit(compiler, JOB_NOT, 0);
    for (const struct binary *binary; (binary = next_operator(compiler, least)) != NULL;) {
        advance(compiler);
        uint32_t line = compiler->line;
        if (binary->rank <= RANK_AND) {
            uint32_t jump = emit(compiler, binary->code, 0);
            expression(compiler, binary->rank + 1);
            emit(compiler, JOB_TRUTH, 0);
            land(compiler, jump);
            continue;
        }
        expression(compiler, binary->rank + 1);
        compiler->line = line;
        emit(compiler, binary->code, 0);
        if (binary->rank == RANK_COMPARISON && next_operator(compiler, RANK_COMPARISON) != NULL)
            complain(compiler, "two comparisons are joined with and");
    }
}

/* ---- statements ---- */

static void statements(struct compiler *compiler);

static void block(struct compiler *compiler)
{
    if (!enter(compiler)) return;
    expect(compiler, "{", "a {");
    statements(compiler);
    expect(compiler, "}", "a }");
    compiler->depth--;
}

static void conditional(struct compiler *compiler)
{
    uint32_t last =
        UINT32_MAX; /* of the jumps to the end, each of which has the one before it as its operand */
    bool more = true;
    while (more) {
        whole_expression(compiler);
        uint32_t unless = emit(compiler, JOB_UNLESS, 0);
        block(compiler);
        more = take(compiler, "else");
        if (more) last = emit(compiler, JOB_JUMP, last);
        land(compiler, unless);
        if (more && !take(compiler, "if")) {
            block(compiler);
            more = false;
        }
    }
    while (compiler->err == OK && last != UINT32_MAX) {
        uint32_t before = compiler->program->ops.at[last].operand;
        land(compiler, last);
        last = before;
    }
}

static void loop(struct compiler *compiler)
{
    uint32_t begin = (uint32_t)compiler->program->ops.count;
    whole_expression(compiler);
    uint32_t unless = emit(compiler, JOB_UNLESS, 0);
    block(compiler);
    emit(compiler, JOB_JUMP, begin);
    land(compiler, unless);
}

static void set(struct compiler *compiler)
{
    key(compiler);
    expect(compiler, ",", "a comma and the value");
    whole_expression(compiler);
    bool expires = take(compiler, ",");
    if (expires) whole_expression(compiler);
    emit(compiler, expires ? JOB_SET_TTL : JOB_SET, 0);
    compiler->program->writes = true;
}

static bool statement_ends(const struct compiler *compiler)
{
    return compiler->token.kind == TOKEN_END || compiler->token.first || is(compiler, ";") ||
        is(compiler, "}");
}

static void give_back(struct compiler *compiler)
{
    bool more = !statement_ends(compiler);
    while (more) {
        whole_expression(compiler);
        emit(compiler, JOB_GIVE, 0);
        more = take(compiler, ",");
    }
    emit(compiler, JOB_RETURN, 0);
}

static bool is_reserved(struct bytes name)
{
    static const char *const words[] = {
        "KEY", "KEYS", "ARG", "ARGS", "null", "and", "or", "not", "else"};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (bytes_equal(name, bytes_of_text(words[i]))) return true;
    }
    return false;
}

/* A function that writes may stand by itself. Its name is no word of the language: the bracket tells. */
static void call_alone(struct compiler *compiler, const struct token *name)
{
    if (call(compiler, name->bytes)) {
        emit(compiler, JOB_DROP, 0);
    } else {
        compiler->token = *name;
        complain(compiler, "this function changes nothing, and what it gives is not used");
    }
}

static void assignment(struct compiler *compiler)
{
    struct token first = compiler->token;
    struct bytes name = first.bytes;
    if (first.kind != TOKEN_NAME || is_reserved(name)) {
        complain(compiler, "no statement begins like this");
        return;
    }
    advance(compiler);
    if (is(compiler, "(")) {
        call_alone(compiler, &first);
        return;
    }
    expect(compiler, "=", "a =");
    whole_expression(compiler);
    uint32_t variable = find_variable(compiler, name);
    if (variable == JOB_VARIABLES_MAX) {
        complain(compiler, "there are too many variables before this");
        return;
    }
    if (variable == compiler->variable_count)
        compiler->variables[compiler->variable_count++] = name;
    emit(compiler, JOB_STORE, variable);
}

/* True: it ended with a block, and needs no other end. */
static bool statement(struct compiler *compiler)
{
    if (take(compiler, "if")) {
        conditional(compiler);
        return true;
    }
    if (take(compiler, "while")) {
        loop(compiler);
        return true;
    }
    if (take(compiler, "set")) {
        set(compiler);
    } else if (take(compiler, "delete")) {
        key(compiler);
        emit(compiler, JOB_DELETE, 0);
        compiler->program->writes = true;
    } else if (take(compiler, "fail")) {
        whole_expression(compiler);
        emit(compiler, JOB_FAIL, 0);
    } else if (take(compiler, "return")) {
        give_back(compiler);
    } else {
        assignment(compiler);
    }
    return false;
}

static void statements(struct compiler *compiler)
{
    while (compiler->token.kind != TOKEN_END && !is(compiler, "}")) {
        if (take(compiler, ";")) continue;
        if (!statement(compiler) && !statement_ends(compiler)) miss(compiler, "a ; or a new line");
    }
}

enum err job_compile(
    struct bytes text, struct job_program **program_out, struct job_fault *fault_out)
{
    if (text.size > JOB_TEXT_MAX) {
        job_fault_set(fault_out, 0, "a program has at most %d bytes", JOB_TEXT_MAX);
        return ERR_INVALID;
    }
    struct job_program *program = calloc(1, sizeof *program + text.size);
    if (program == NULL) return ERR_NOMEM;
    struct compiler compiler = {.lexer = {.rest = text, .line = 1, .texts = program->texts},
        .program = program,
        .fault = fault_out};
    advance(&compiler);
    statements(&compiler);
    if (compiler.token.kind != TOKEN_END)
        complain(&compiler, "this closing brace has no opening one");
    emit(&compiler, JOB_RETURN, 0);
    if (compiler.err != OK) {
        job_program_free(program);
        return compiler.err;
    }
    *program_out = program;
    return OK;
}

void job_program_free(struct job_program *program)
{
    if (program == NULL) return;
    free(program->ops.at);
    free(program->constants.at);
    free(program);
}

bool job_writes(const struct job_program *program)
{
    return program->writes;
}

bool job_uses_collections(const struct job_program *program)
{
    return program->uses_collections;
}
