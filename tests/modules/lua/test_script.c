/* The interpreter by its contract. What is expected of Lua's libraries was recorded from Redis 7.0 and Valkey 9.1. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/thread.h"
#include "modules/lua/sandbox/script_internal.h"

static struct interpreter *interpreter;
static struct script_limits limits;
static struct buffer out, logged;
static enum script_outcome outcome;
static int dialect;
static uint64_t looks, commands, late_look = UINT64_MAX;

/* Each look takes a microsecond. From `late_look` on, each takes an hour. */
static uint64_t read_clock(void *ctx)
{
    (void)ctx;
    looks++;
    return looks * 1000 + (looks > late_look ? (looks - late_look) * 3600000000000 : 0);
}

/* ECHO answers its argument, RAW takes it for RESP, DIALECT answers a map, STOP ends the run. */
static bool on_command(void *ctx, uint32_t argc, const struct bytes *argv, struct answer *reply)
{
    (void)ctx;
    commands++;
    if (argc == 2 && bytes_is_word(argv[0], "echo")) {
        answer_bytes(reply, argv[1]);
    } else if (argc == 2 && bytes_is_word(argv[0], "raw")) {
        answer_again(reply, argv[1]);
    } else if (bytes_is_word(argv[0], "dialect")) {
        answer_map(reply, 0);
    } else {
        answer_error(reply, ANSWER_WRONG_TYPE, "no");
    }
    return !bytes_is_word(argv[0], "stop");
}

static enum err may_run(void *ctx, uint32_t argc, const struct bytes *argv)
{
    (void)ctx;
    return argc > 0 && bytes_is_word(argv[0], "echo") ? OK : ERR_NOT_FOUND;
}

static void on_log(void *ctx, int level, struct bytes text)
{
    (void)ctx;
    (void)buffer_printf(&logged, "%d %.*s", level, (int)text.size, (const char *)text.at);
}

static void begin(void)
{
    static const struct clock clock = {.monotonic_ns = read_clock};
    limits = (struct script_limits){.clock = &clock,
        .time_ns = UINT64_MAX,
        .steps = 3000000,
        .memory = 8 << 20,
        .answer_size = 1 << 20};
    dialect = 2;
    interpreter = script_open("7.2.4", 1);
    cr_assert_not_null(interpreter);
}

static void end(void)
{
    script_close(interpreter);
    buffer_deinit(&out);
    buffer_deinit(&logged);
}

TestSuite(script, .init = begin, .fini = end, .timeout = 120);
TestSuite(script_libraries, .init = begin, .fini = end, .timeout = 120);
TestSuite(script_sandbox, .init = begin, .fini = end, .timeout = 120);
TestSuite(script_limits, .init = begin, .fini = end, .timeout = 120);
TestSuite(script_functions, .init = begin, .fini = end, .timeout = 120);
TestSuite(script_faults, .init = begin, .fini = end, .timeout = 120);

/* With a blank for each end of a line, but the last. */
static const char *answered(void)
{
    size_t size = 0;
    for (size_t i = 0; i + 2 < out.size; i++) {
        if (out.at[i] != '\r') out.at[size++] = out.at[i] == '\n' ? ' ' : out.at[i];
    }
    out.size = size;
    cr_assert_eq(buffer_append(&out, "", 1), OK);
    return (const char *)out.at;
}

static const struct script *compile(enum script_kind kind, const char *text)
{
    struct answer answer = {.format = resp_format(dialect), .out = &out};
    out.size = 0;
    return script_compile(interpreter, kind, bytes_of_text(text), &limits, &answer);
}

static const char *run(const struct script *script, const char *function)
{
    static const struct script_host host = {
        .command = on_command, .may_run = may_run, .log = on_log};
    const struct bytes words[] = {bytes_of_text("k"), bytes_of_text("a"), bytes_of_text("")};
    struct answer answer = {.format = resp_format(dialect), .out = &out};
    if (script == NULL) return answered();
    out.size = 0;
    struct script_run what = {.script = script,
        .function = function != NULL ? script_function(script, bytes_of_text(function)) : NULL,
        .keys = words,
        .key_count = 1,
        .arguments = words + 1,
        .argument_count = 2,
        .limits = limits,
        .host = &host};
    outcome = script_run(interpreter, &what, &answer);
    cr_assert_eq(answer.error != ANSWER_SOUND, out.size > 0 && out.at[0] == '-');
    return answered();
}

static const char *eval(const char *text)
{
    return run(compile(SCRIPT_PLAIN, text), NULL);
}

static void gives(const char *text, const char *expected)
{
    const char *got = eval(text);
    cr_assert_str_eq(got, expected, "%s gives %s", text, got);
}

static void fails(const char *text, const char *part)
{
    const char *got = eval(text);
    cr_assert(got[0] == '-' && strstr(got, part) != NULL, "%s gives %.200s", text, got);
}

static void exceeds(const char *text, const char *unit)
{
    fails(text, unit);
    cr_assert_eq(outcome, SCRIPT_EXCEEDED, "%s", text);
    gives("return 1", ":1");
}

/* The values of an expression, or its error, joined by commas. */
static void is(const char *expression, const char *expected)
{
    char text[1000];
    (void)snprintf(text, sizeof text,
        "local function hex(s) return (s:gsub('.', function(c) return ('%%02x'):format(c:byte()) "
        "end)) end local function join(_, ...) local t = {} for i = 1, select('#', ...) do t[i] = "
        "tostring((select(i, ...))) end return {ok = (table.concat(t, ','):gsub('^user_script:1: "
        "', ''))} end return join(pcall(function() return select(1, %s) end))",
        expression);
    const char *got = eval(text);
    cr_assert_str_eq(got + 1, expected, "%s is %s", expression, got);
}

/* ---- scripts ---- */

Test(script, sha_has_the_vectors_of_its_standard)
{
    is("redis.sha1hex('')", "da39a3ee5e6b4b0d3255bfef95601890afd80709");
    is("redis.sha1hex('abc')", "a9993e364706816aba3e25717850c26c9cd0d89d");
    is("redis.sha1hex('abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq')",
        "84983e441c3bd26ebaae4aa1f95129e5e54670f1");
    is("redis.sha1hex(('a'):rep(1e6))", "34aa973cd4c4daa4f61eeb2bdbad27316534016f");
}

Test(script, results_become_answers)
{
    const char *special = "redis.setresp(3) return {true, false, {double = 0.1}, {map = {a = 1}}, "
                          "{set = {b = 1}}, {big_number = '1\\n2'}, "
                          "{verbatim_string = {format = 'md', string = 'x'}}}";
    gives("return {KEYS, ARGV}", "*2 *1 $1 k *2 $1 a $0 ");
    gives("return {-3.9, true, false, 'x', {}, nil, 1}", "*5 :-3 :1 $-1 $1 x *0");
    gives("return {{ok = 'a\\r\\nb'}, {err = 'MINE c'}, type}", "*3 +a  b -MINE c $-1");
    gives("return setmetatable({}, {__index = function() error() end})", "*0");
    gives(special, "*7 :1 :0 $3 0.1 *2 $1 a :1 *1 $1 b $3 1 2 $1 x");
    dialect = 3;
    gives(special, "*7 #t #f ,0.1 %1 $1 a :1 ~1 $1 b (1 2 =5 md :x");
    gives("return {true, false}", "*2 :1 _");
    dialect = RESP_EXACT;
    gives(special, "*7 :1 :0 ,0.1 %1 $1 a :1 ~1 $1 b $3 1 2 $1 x");
    cr_assert(strstr(eval("local a = {} a[1] = a return a"), "*1 -ERR reached lua stack limit"));
}

Test(script, replies_become_values)
{
    is("cjson.encode(redis.call('raw', '*5\\r\\n:1\\r\\n$-1\\r\\n*-1\\r\\n+OK\\r\\n-E x\\r\\n'))",
        "[1,false,false,{\"ok\":\"OK\"},{\"err\":\"E x\"}]");
    is("cjson.encode(redis.call('raw', '*3\\r\\n_\\r\\n,1.5\\r\\n~1\\r\\n$1\\r\\na\\r\\n'))",
        "[null,{\"double\":1.5},{\"set\":{\"a\":true}}]");
    is("redis.call('raw', '=5\\r\\ntxt:x\\r\\n').verbatim_string.string", "x");
    is("redis.setresp(3), type(redis.call('dialect').map)", "nil,table");
    is("type(redis.call('dialect').map)", "nil");
    is("redis.call('echo', 2^53), redis.call('echo', 0.1), server.call('echo', 1e19)",
        "9007199254740992,0.1,1e+19");
}

Test(script, an_error_that_is_raised_fails_and_one_that_is_returned_does_not)
{
    gives("\nredis.call('x')",
        "-WRONGTYPE no script: 73a0bec869d0b4a4c67f4cfeaa4b5fa25cfc4cf0, on @user_script:2.");
    cr_assert_eq(outcome, SCRIPT_FAILED);
    gives("return redis.pcall('x')", "-WRONGTYPE no");
    cr_assert_eq(outcome, SCRIPT_RETURNED);
    is("pcall(redis.call, 'x')", "false,WRONGTYPE no");
    is("redis.error_reply('x').err, redis.error_reply('-A b\\r\\n').err", "ERR x,A b");
    fails("error('a\\nb')", "-ERR user_script:1: a b script: ");
    fails("error({})", "-ERR unknown error script: ");
    fails("table.sort({1, 'a'})", "on @user_script:1.");
    fails("redis.call('echo', {})", "arguments must be strings or integers");
    fails("redis.acl_check_cmd('x')", "Invalid command passed");
    gives("return +",
        "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '+'");
}

Test(script, the_rest_of_the_library_redis)
{
    is("redis.REDIS_VERSION, redis.REDIS_VERSION_NUM, redis.replicate_commands(), "
       "redis.acl_check_cmd('echo'), redis.set_repl(redis.REPL_NONE)",
        "7.2.4,459268,true,true");
    gives("redis.log(redis.LOG_WARNING, 'a', 1)", "$-1");
    cr_assert(bytes_equal(buffer_view(&logged), bytes_of_text("3 a 1")));
    gives("redis.log(0, ('x'):rep(1024), 'y')", "$-1");
    cr_assert_eq(logged.size, 5 + 2 + 1024);
}

Test(script, the_first_line_has_flags)
{
    const char *text = "#!lua flags=no-writes,allow-oom\nreturn x";
    unsigned flags = SCRIPT_DECLARED | SCRIPT_NO_WRITES | SCRIPT_ALLOW_OOM;
    cr_assert_eq(compile(SCRIPT_PLAIN, text)->flags, flags);
    cr_assert_eq(compile(SCRIPT_PLAIN, "#!lua flags=\n")->flags, SCRIPT_DECLARED);
    cr_assert_eq(compile(SCRIPT_PLAIN, "return 1")->flags, 0);
    fails(text, "user_script:2:");
    gives("#!lua", "-ERR Invalid script shebang");
    gives("#!js\n",
        "-ERR Could not find scripting engine. Unexpected engine in script shebang: #!js");
    gives("#!lua a=b\n", "-ERR Unknown lua shebang option: a=b");
    gives("#!lua flags=no-writes,x\n", "-ERR Unexpected flag in script shebang: x");
}

Test(script, the_cache_keeps_what_was_used_last)
{
    struct bytes first = bytes_of_text("E0E1F9FABFC9D4800C877A703B823AC0578FF8DB");
    char text[32], second[SCRIPT_SHA_SIZE + 1];
    const struct script *script = compile(SCRIPT_PLAIN, "return 1");
    cr_assert_null(script_find(interpreter, SCRIPT_LIBRARY, first));
    script_sha(bytes_of_text("return 2"), second);
    for (int i = 2; i <= SCRIPT_CACHE_COUNT_MAX + 1; i++) {
        (void)snprintf(text, sizeof text, "return %d", i);
        cr_assert_not_null(compile(SCRIPT_PLAIN, text));
        if (i % 1000 == 0) cr_assert_eq(script_find(interpreter, SCRIPT_PLAIN, first), script);
    }
    cr_assert_null(script_find(interpreter, SCRIPT_PLAIN, bytes_of_text(second)));
    cr_assert_str_eq(run(script_find(interpreter, SCRIPT_PLAIN, first), NULL), ":1");
    script_forget(interpreter, SCRIPT_PLAIN);
    cr_assert_null(script_find(interpreter, SCRIPT_PLAIN, first));
}

/* ---- Lua's libraries, where they are ours ---- */

Test(script_libraries, patterns)
{
    is("('hello world'):find('o w'), ('a.b'):find('.', 1, true)", "5,2,2");
    is("('key = 12'):match('^(%a+)%s*=%s*()(%d-)$')", "key,7,12");
    is("('f(a(b))c'):match('%b()'), ('THE (q) x'):match('%f[%l]%a')", "(a(b)),q");
    is("('abab'):match('(ab)%1'), ('a]-'):match('[]-]+'), ('abc'):find('b', -1)", "ab,]-,nil");
    is("('abc'):gsub('', '-')", "-a-b-c-,4");
    is("('a b'):gsub('(%w) (%w)', '%2%1%0%%')", "baa b%,1");
    is("('abc'):gsub('%w', {a = 1, b = false}, 2)", "1bc,2");
    is("('aaa'):gsub('^a', string.upper)", "Aaa,1");
    is("(function() local r = '' for a in ('a,,b'):gmatch('[^,]*') do r = r .. a .. '|' end "
       "return r end)()",
        "a|||b||");
    is("('a'):find('[a')", "malformed pattern (missing ']')");
    is("('a'):match('(a')", "unfinished capture");
    is("('a'):rep(5000):find(('a?'):rep(5000))", "pattern too complex");
    is("('ab'):rep(5), (''):rep(2^40), ('a'):rep(-1)", "ababababab,,");
}

Test(script_libraries, cjson)
{
    is("cjson.encode({1e15, 0.1, -7, '/\\0\\n', {}, {[3] = true}, {[0] = cjson.null}})",
        "[1e+15,0.1,-7,\"\\/\\u0000\\n\",{},[null,null,true],{\"0\":null}]");
    is("cjson.encode(cjson.decode(' {\"a\" : [1.5e3, false, null, \"\\\\t\"]} '))",
        "{\"a\":[1500,false,null,\"\\t\"]}");
    is("hex(cjson.decode('\"\\\\u00e9\\\\u20ac\\\\ud83d\\\\ude00\"'))", "c3a9e282acf09f9880");
    is("cjson.encode({[30] = 1})", "Cannot serialise table: excessively sparse array");
    is("cjson.encode(1/0)", "Cannot serialise number: must not be NaN or Inf");
    is("cjson.decode('[1,]')", "Expected value but found T_ARR_END at character 4");
    is("cjson.decode('\"\\\\ud83d\"')",
        "Expected value but found invalid unicode escape code at character 2");
    is("cjson.decode_max_depth(1e6), cjson.decode(('['):rep(1e5))",
        "Found too many nested data structures (1001) at character 1001");
    is("cjson.new().encode_number_precision(2), cjson.encode(1.234)", "2,1.234");
}

#define MARKING "(function() cjson.decode_array_with_array_mt(true) "

Test(script_libraries, cjson_keeps_arrays)
{
    is(MARKING "return cjson.encode(cjson.decode('[[],{},{\"a\":[]},[1]]')) end)()",
        "[[],{},{\"a\":[]},[1]]");
    is("cjson.decode_array_with_array_mt(), cjson.encode(cjson.decode('[]'))", "false,{}");
    is(MARKING "local t = cjson.decode('[1]') t[1] = nil t.x = 1 return cjson.encode(t) end)()",
        "[]");
    is(MARKING "return cjson.encode(setmetatable({}, getmetatable(cjson.decode('[]')))) end)()",
        "[]");
    is(MARKING "return cjson.encode(setmetatable(cjson.decode('[]'), nil)) end)()", "{}");
    is(MARKING "return getmetatable(cjson.decode('[]')).__is_cjson_array end)()", "true");
    is(MARKING "getmetatable(cjson.decode('[]')).__is_cjson_array = false end)()",
        "Attempt to modify a readonly table");
    is(MARKING "return cjson.encode(cjson.new().decode('[]')) end)()", "{}");
    is("cjson.encode(setmetatable({}, {__is_cjson_array = true}))", "[]");
}

Test(script_libraries, cmsgpack)
{
    is("hex(cmsgpack.pack(127, 128, 65536, -32, -128, -129, -2^40, 0.5, 0.1))",
        "7fcc80ce00010000e0d080d1ff7fd3ffffff0000000000ca3f000000cb3fb999999999999a");
    is("hex(cmsgpack.pack({}, {true}, {[2] = 'a'}, nil, type))", "9091c38102a161c0c0");
    is("cmsgpack.unpack(cmsgpack.pack(-129, 2^40, 0.1, false, 'a'))",
        "-129,1099511627776,0.1,false,a");
    is("#cmsgpack.unpack(cmsgpack.pack({a = {('x'):rep(70000)}})).a[1]", "70000");
    is("cmsgpack.unpack_one('abc', 1)", "2,98");
    is("cmsgpack.unpack_limit('abc', 5, 1)", "-1,98,99");
    /* sizes that are only claimed (CVE-2022-24834) */
    is("cmsgpack.unpack('\\219\\255\\255\\255\\255a')", "Missing bytes in input.");
    is("cmsgpack.unpack('\\221\\255\\255\\255\\255a')", "Missing bytes in input.");
    is("cmsgpack.unpack('\\193')", "Bad data format in input.");
    is("cmsgpack.unpack(('\\145'):rep(1e5))", "Too many nested tables in input.");
}

Test(script, long_brackets_may_contain_opening_brackets)
{
    gives("--[[ [[1, 2], 3] ]] return 1", ":1");
    gives("return [[a [[ b]] .. [[[[]] .. [=[[[]=]", "$10 a [[ b[[[[");
    gives("return [[[[ ]=] ]==] ]===]]", "$16 [[ ]=] ]==] ]===");
    is("loadstring('return [[\\n[[x]]')()", "[[x");
    /* these brackets open nothing */
    gives("return '[[ [[' .. \"\\\"[[ [[\" .. ']]' -- [[ [[\n.. [[ [[]]", "$16 [[ [[\"[[ [[]] [[");
    gives("--[= [[ [[\rreturn [==[ ]] [[ [[ ]==] .. [[[[]]", "$12  ]] [[ [[ [[");
    gives("local t = {3} return t[t[1] - 2] - -#[[[[]]", ":5");
    fails("--[[ [[\n\n]] error('x')", "user_script:3: x");
    fails("return [[ [[ ]", "unfinished long string");
    fails("--[[ [[", "unfinished long comment");
    const struct script *library = compile(SCRIPT_LIBRARY,
        "#!lua name=a\n--[[ [[ ]] redis.register_function('f', function() return [[[[]] end)");
    cr_assert_str_eq(run(library, "f"), "$2 [[");
}

/* CPU time to make 10,000 strings of 500 bytes. So many are distinct, in digits `tail` bytes before the end. */
static uint64_t cost_of_strings(int distinct, int tail)
{
    char text[300];
    (void)snprintf(text, sizeof text,
        "local t, a, b = {}, ('x'):rep(494 - %d), ('x'):rep(%d) "
        "for i = 1, 10000 do t[i] = a .. 100000 + i %% %d .. b end",
        tail, tail, distinct);
    uint64_t before = thread_processor_ns();
    gives(text, "$-1");
    return thread_processor_ns() - before;
}

/* Lua's own hash sees every 16th byte of these, and needs over 80 times as long for the distinct ones. */
Test(script, similar_strings_do_not_collide)
{
    limits.memory = 64 << 20;
    limits.steps = UINT64_MAX;
    for (int tail = 1; tail < 494; tail += 160)
        cr_assert_lt(cost_of_strings(10000, tail), 25 * cost_of_strings(1, tail), "%d", tail);
}

Test(script, equal_long_strings_are_one_value_while_the_collector_runs)
{
    limits.steps = UINT64_MAX;
    gives("local t, a = {}, ('x'):rep(28) for i = 1, 1e5 do "
          "  local key = a .. i % 1500 if t[key] then assert(t[key] == a .. i % 1500) end "
          "  t[key] = i % 7 == 0 and a .. i % 1500 or nil end return 1",
        ":1");
}

Test(script_libraries, struct_bit_and_math)
{
    is("hex(struct.pack('>!4bi2<I4sc2xf', 1, -2, 3, 'a', 'bcd', 1.5))",
        "0100fffe0300000061006263000000000000c03f");
    is("struct.unpack('>hBc0s', '\\255\\254\\2abcd\\0')", "-2,ab,cd,9");
    is("struct.size('!bdi')", "20");
    is("struct.unpack('b', 'a', -1)", "bad argument #2 to 'unpack' (data string too short)");
    is("struct.unpack('<', 'a', 3)", "bad argument #2 to 'unpack' (data string too short)");
    is("struct.unpack('<', 'a', 2), struct.unpack('', 'a', 3)", "2,3");
    is("struct.unpack('i9i9', struct.pack('i9i9', 200, -200))", "200,-200,19");
    is("struct.size('c99999999999')", "integral size overflow");
    is("bit.band(7, 14, -1), bit.arshift(-256, 4), bit.rol(1, 33), bit.tobit(2^32 - 1)",
        "6,-16,2,-1");
    is("bit.tohex(65535, -2^31), bit.tohex(255, 3)", "0000FFFF,0ff"); /* CVE-2024-31449 */
    is("math.randomseed(10), math.random(), math.random(100), math.random(5, 1000)",
        "nil,0.87885112309775,80,483");
    is("os.clock() < os.clock()", "true");
}

Test(script_libraries, tables_and_coroutines)
{
    gives("local t = {5, 2, 8} table.sort(t) table.insert(t, 2, 9) table.insert(t, 1) "
          "table.remove(t, 1) return t",
        "*4 :9 :5 :8 :1");
    is("table.foreachi({4}, math.max), table.foreach({a = 1}, type)", "4,string");
    is("coroutine.wrap(function(a) coroutine.yield(a, redis.call('echo', 'b')) end)(1)", "1,b");
    is("coroutine.resume(coroutine.create(function() error('x', 0) end))", "false,x");
    is("xpcall(function() error({}) end, type)", "false,table");
    is("load(('return 7'):gmatch('.'))(), loadstring('return ...')(8)", "7,8");
}

/* ---- the sandbox ---- */

Test(script_sandbox, nothing_that_lasts_can_be_written)
{
    static const char *const attempts[] = {"a = 1", "redis = 1", "KEYS = 1", "redis.call = 1",
        "string.x = 1", "rawset(_G, 'a', 1)", "rawset(cjson, 'a', 1)", "setmetatable(_G, {})",
        "setmetatable(bit, nil)", "table.insert(math, 1)", "getmetatable(_G).__index = {}",
        "getmetatable(_G).__index.a = 1", "getmetatable('').__index = {}",
        "getmetatable('').__index.rep = 1", "select(2, pairs(redis)).a = 1",
        "rawget(_G, 'table').a = 1", "loadstring('a = 1')()",
        "coroutine.wrap(function() a = 1 end)()"};
    for (size_t i = 0; i < sizeof attempts / sizeof *attempts; i++)
        fails(attempts[i], "Attempt to modify a readonly table");
    /* every table that can be reached */
    gives("local seen, open = {[KEYS] = 1, [ARGV] = 1}, 0 "
          "local function visit(t) "
          "  if type(t) ~= 'table' or seen[t] then return end seen[t] = 1 "
          "  if pcall(rawset, t, 1, 1) then open = open + 1 end "
          "  visit(getmetatable(t)) for _, v in pairs(t) do visit(v) end end "
          "visit(_G) visit(getmetatable('')) return {open, seen[struct]}",
        "*2 :0 :1");
    is("getmetatable(redis), getmetatable(1), getmetatable(type), getmetatable(cjson.null)",
        "nil,nil,nil,nil");
}

Test(script_sandbox, there_are_no_other_globals)
{
    gives("local t = {} for k in pairs(_G) do t[#t + 1] = k end table.sort(t) "
          "for k in pairs(os) do t[#t + 1] = k end return {ok = table.concat(t, ' ')}",
        "+ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo "
        "getmetatable ipairs load loadstring math next os pairs pcall rawequal rawget rawset redis "
        "select server setmetatable string struct table tonumber tostring type unpack xpcall "
        "clock");
    fails("return newproxy", "Script attempted to access nonexistent global variable 'newproxy'");
}

Test(script_sandbox, settings_end_with_their_run)
{
    gives("cjson.encode_number_precision(2) math.randomseed(10) KEYS[2] = 1 "
          "collectgarbage('stop') collectgarbage('setpause', 1e6)",
        "$-1");
    is("cjson.encode(1.234), tostring(math.random()) == '0.87885112309775', #KEYS",
        "1.234,false,1");
    gives("for i = 1, 2e4 do local t = {} end return collectgarbage('count') < 500", ":1");
}

Test(script_sandbox, bytecode_is_not_loaded)
{
    is("(loadstring(string.dump(function() end)))", "nil");
    is("(load(string.dump(function() end):gmatch('.')))", "nil");
    fails("\033Lua", "unexpected symbol near 'char(27)'");
}

Test(script_sandbox, the_holes_of_lua_are_closed)
{
    /* CVE-2025-46817 */
    is("unpack({1}, -2^31, 2^31 - 1)", "too many results to unpack");
    is("unpack({1}, 0, 2^31 - 1)", "too many results to unpack");
    is("unpack({1}, 2^31 - 2, 2^31 - 1)", "nil,nil");
    is("unpack({1}, -2^31, -2^31)", "nil");
    /* CVE-2025-49844: the name is collected while the parser has it, and its memory used again */
    gives("local n, kept = 0, {} local f = load(function() n = n + 1 collectgarbage() "
          "for i = 1, 50 do kept[#kept + 1] = '=x' .. 1000 + #kept end "
          "return n == 1 and 'error(\"e\")' or nil end) return {ok = select(2, pcall(f))}",
        "+(load):1: e");
    /* CVE-2025-46819 */
    limits.memory = 64 << 20;
    is("loadstring(('='):rep(2^24 + 1), 'x')", "nil,the text is longer than 16777216 bytes");
    exceeds("local function f() return 1 + f() end f()", "stack overflow");
    fails("error('stack overflow')", "stack overflow");
    cr_assert_eq(outcome, SCRIPT_FAILED, "only the words of a limit");
    fails("local function f() ('a'):gsub('a', f) end f()", "C stack overflow");
    fails("local function f() coroutine.wrap(f)() end f()", "C stack overflow");
}

/* ---- limits ---- */

static const char *const catchers[] = {"pcall(f)", "xpcall(f, f)", "xpcall(error, f)", "load(f)",
    "coroutine.resume(coroutine.create(f))", "pcall(coroutine.wrap(function() pcall(f) end))"};

Test(script_limits, nothing_catches_the_end)
{
    static const char *const endings[] = {
        "while true do end", "redis.pcall('stop')", "local s = 'x' while true do s = s .. s end"};
    char text[200];
    limits.steps = 100000;
    limits.memory = 1 << 20;
    for (size_t i = 0; i < sizeof catchers / sizeof *catchers; i++) {
        for (size_t j = 0; j < sizeof endings / sizeof *endings; j++) {
            (void)snprintf(text, sizeof text, "local function f() %s end %s redis.call('echo', 1)",
                endings[j], catchers[i]);
            commands = 0;
            const char *got = eval(text);
            cr_assert_eq(outcome, j == 1 ? SCRIPT_STOPPED : SCRIPT_EXCEEDED, "%s", text);
            cr_assert_eq(commands, j == 1, "%s", text);
            cr_assert_eq(got[0], j == 1 ? 0 : '-');
        }
    }
}

Test(script_limits, loops_in_c_are_ended)
{
    static const char *const texts[] = {"('a'):rep(50):find(('a*'):rep(9) .. 'b')",
        "('('):rep(1e4):gsub('%b()', '')", "table.insert({}, -1e6, 1) and 1",
        "cjson.encode(shared)", "cmsgpack.pack(shared)", "shared", "load(math.random)",
        "loadstring(('a = 1 '):rep(1e5))", "math.max(long, long, long, long)",
        "('%d%d%d%d'):format(long, long, long, long)",
        "table.sort({long:byte(1, 7000)}, redis.debug)", "table.sort({long:byte(1, 7000)})"};
    char text[300];
    limits.steps = 200000;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        (void)snprintf(text, sizeof text,
            "local long, shared = ('1'):rep(1e5), {} "
            "for i = 1, 15 do shared = {shared, shared, shared} end return %s",
            texts[i]);
        exceeds(text, "200000 steps");
    }
}

Test(script_limits, time_is_that_of_the_clock)
{
    limits.time_ns = 2000000;
    limits.steps = UINT64_MAX;
    commands = 0;
    exceeds("while true do redis.call('echo', 1) end", "2 ms of execution time");
    cr_assert_leq(commands, 2000, "the clock is looked at before each");
}

Test(script_limits, long_strings_have_the_clock_looked_at_more_often)
{
    const char *text = "local a = ('x'):rep(2^21) for i = 1, 1000 do end";
    looks = 0;
    gives(text, "$-1");
    cr_assert_geq(looks, 100 / 8, "a limit of many seconds is checked less often");
    script_forget(interpreter, SCRIPT_PLAIN);
    limits.time_ns = 1000000000;
    looks = 0;
    gives(text, "$-1");
    cr_assert_geq(looks, 100);
    script_forget(interpreter, SCRIPT_PLAIN);
    looks = 0;
    gives("for i = 1, 1000 do end", "$-1");
    cr_assert_leq(looks, 5);
}

Test(script_limits, memory_counts_what_is_kept_and_comes_back)
{
    exceeds("local t = {} for i = 1, 99 do t[i] = ('x'):rep(2^17) .. i end", "bytes of memory");
    exceeds("return ('x'):rep(2^62)", "8388608 bytes of memory");
    exceeds("local s = ('x'):rep(2^21) return cjson.encode({s, s, s, s})", "bytes of memory");
    cr_assert_lt(script_memory(interpreter), 5 << 20);
    limits.steps = UINT64_MAX;
    gives("local s = ('x'):rep(2^20) for i = 1, 30 do local t = s .. i end", "$-1");
    exceeds("local s = ('x'):rep(2^19) return {s, s, s}", "1048576 bytes of answer");
}

/* Wherever an allocation fails, the process lives and the interpreter is as before. */
Test(script_limits, any_allocation_may_be_the_last)
{
    const char *text = "local t = {('x'):rep(300):byte(1, -1)} "
                       "local c = coroutine.wrap(function(...) return select('#', ...) end) "
                       "local _, e = xpcall(function() redis.call('x') end, cjson.encode) "
                       "return {c(unpack(t)), loadstring('return ...')(cjson.decode(e).err)}";
    const struct script *script = compile(SCRIPT_PLAIN, text);
    for (limits.memory = 0; run(script, NULL), outcome == SCRIPT_EXCEEDED; limits.memory += 64)
        script_forget(interpreter, SCRIPT_LIBRARY); /* which collects */
    cr_assert_str_eq((const char *)out.at, "*2 :300 $12 WRONGTYPE no");
    cr_assert_gt(limits.memory, 10000);
}

/* ---- libraries of functions ---- */

static void is_refused(const char *text, const char *part)
{
    cr_assert_null(compile(SCRIPT_LIBRARY, text), "%s", text);
    const char *got = answered();
    cr_assert_not_null(strstr(got, part), "%s gives %s", text, got);
}

Test(script_functions, a_library_registers_them)
{
    const struct script *library = compile(SCRIPT_LIBRARY,
        "#!LUA name=\"mine\"\nlocal n, loading = 0, redis\n"
        "redis.register_function('count', function(k, a) n = n + 1 return {n, k[1], a[1]} end)\n"
        "server.register_function{function_name = 'other', description = 'd' .. 1, "
        "flags = {'no-writes'}, callback = function() return KEYS end}\n"
        "redis.register_function('late', function() loading.register_function() end)");
    cr_assert_not_null(library);
    script_forget(interpreter, SCRIPT_PLAIN);
    cr_assert(bytes_equal(library->name, bytes_of_text("mine")));
    cr_assert_eq(library->function_count, 3);
    cr_assert_null(library->functions[0].description.at);
    cr_assert(bytes_equal(library->functions[1].description, bytes_of_text("d1")));
    cr_assert_eq(library->functions[1].flags, SCRIPT_DECLARED | SCRIPT_NO_WRITES);
    cr_assert_null(script_function(library, bytes_of_text("none")));
    cr_assert_str_eq(run(library, "COUNT"), "*3 :1 $1 k $1 a");
    cr_assert_str_eq(run(library, "count"), "*3 :2 $1 k $1 a");
    gives("return #KEYS", ":1");
    cr_assert_str_eq(run(library, "other"),
        "-ERR user_function:4: Script attempted to access nonexistent global variable 'KEYS' "
        "script: other, on @user_function:4.");
    cr_assert_not_null(strstr(run(library, "late"), "can only be called on FUNCTION LOAD"));
}

Test(script_functions, wrong_libraries_are_refused)
{
    limits.steps = 100000;
    is_refused("return 1", "-ERR Missing library metadata");
    is_refused("#!lua\n", "-ERR Library name was not given");
    is_refused("#!js name=a\n", "-ERR Engine 'js' not found");
    is_refused("#!lua name=a-b\n", "-ERR Library names can only contain");
    is_refused("#!lua name=a\n", "-ERR No functions registered");
    is_refused("#!lua name=a\nx x", "-ERR Error compiling function: user_function:2:");
    is_refused("#!lua name=a\nredis.call('echo', 1)", "nonexistent global variable 'call'");
    is_refused("#!lua name=a\nreturn math", "nonexistent global variable 'math'");
    is_refused("#!lua name=a\nwhile true do end", "FUNCTION LOAD timeout");
    is_refused("#!lua name=a\nfor i = 1, 2 do redis.register_function('f', redis.log) end",
        "-ERR Error registering functions: ERR Function already exists in the library");
    is_refused("#!lua name=a\nredis.register_function{function_name = 'f', callback = redis.log, "
               "flags = {'x'}}",
        "unknown flag given");
    gives("return type(math)", "$5 table");
}

Test(script_functions, libraries_that_hoard_are_dropped)
{
    const char *text = "#!lua name=a\nlocal t = {} redis.register_function('f', function() "
                       "t[#t + 1] = ('x'):rep(2^22 + #t) end)";
    limits.steps = UINT64_MAX;
    for (int i = 0; i < 30; i++) {
        cr_assert_str_eq(run(compile(SCRIPT_LIBRARY, text), "f"), "$-1");
        cr_assert_leq(script_memory(interpreter), 3 * SCRIPT_CACHE_SIZE_MAX + (4 << 20));
    }
}

Test(script_limits, between_runs_there_is_no_more_garbage_than_what_lives)
{
    size_t fresh = script_memory(interpreter);
    for (int i = 0; i < 2000; i++) {
        gives("return #{{}, {}}", ":2");
        cr_assert_leq(script_memory(interpreter), 2 * fresh + 4096);
    }
}

/* ---- a fault at every point of a run ---- */

/* The linker sends all allocations of Lua and of the interpreter here. */
void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *block, size_t size);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *block, size_t size);

enum fault {
    FAULT_ONE_ALLOCATION,
    FAULT_ALL_ALLOCATIONS, /* from that point on */
    FAULT_STEPS,
    FAULT_TIME,
};

static int64_t allocations_left = INT64_MAX;
static bool allocations_stay_failed;

static bool may_allocate(void)
{
    allocations_left--;
    return allocations_stay_failed ? allocations_left >= 0 : allocations_left != -1;
}

void *__wrap_malloc(size_t size)
{
    return may_allocate() ? __real_malloc(size) : NULL;
}

void *__wrap_calloc(size_t count, size_t size)
{
    return may_allocate() ? __real_calloc(count, size) : NULL;
}

void *__wrap_realloc(void *block, size_t size)
{
    return may_allocate() ? __real_realloc(block, size) : NULL;
}

/* `work` is interrupted. `check` runs afterwards in the same library, uses what `work` has left, and returns true. */
struct workload {
    const char *locals, *work, *result, *check;
};

static const struct workload workloads[] = {
    /* coroutines that resume each other with enough values to grow a stack, and outlive the call */
    {"local all = {} local function new(f) all[#all + 1] = coroutine.create(f) return all[#all] "
     "end "
     "local function feed(c, n) return coroutine.resume(c, unpack({}, 1, n)) end",
        "local outer outer = new(function() "
        "  local middle = new(function() "
        "    feed(new(function(...) coroutine.yield(...) end), 100) feed(outer, 200) "
        "    coroutine.yield(pcall(coroutine.wrap(function(...) error({...}) end), 1, 2)) end) "
        "  feed(middle, 60) coroutine.yield(unpack({}, 1, 90)) feed(middle, 300) return 7 end) "
        "feed(outer, 50) return select(2, feed(outer, 400))",
        ":7",
        "for round = 1, 3 do for _, c in ipairs(all) do feed(c, 1000 * round) end end "
        "for _, c in ipairs(all) do assert(coroutine.status(c) == 'dead') end"},
    /* a table whose integer keys move from its hash part to its array part */
    {"local t, low = {}, 65", "for i = 64, 1, -1 do t[i] = i t['k' .. i] = i low = i end return #t",
        ":64", "for i = low, 64 do assert(t[i] == i) end"},
    /* the libraries, the compiler, commands, and errors that are caught */
    {"local kept = {} local function deep(n) if n > 0 then return 1 + deep(n - 1) end return 0 end",
        "kept[1] = cjson.decode(cjson.encode({a = {1, 2, {b = 'c'}}, d = ('e'):rep(50)})) "
        "kept[2] = cmsgpack.unpack(cmsgpack.pack(kept[1])) "
        "kept[3] = {struct.unpack('>Is', struct.pack('>Is', 7, 'text'))} "
        "kept[4] = ('a b c'):rep(9):gsub('%a', function(s) return ('%5s'):format(s:upper()) end) "
        "kept[5] = loadstring('local a = ... return function() return a .. [[ [x] ]] end')(1.5) "
        "for word in kept[4]:gmatch('%S+') do table.insert(kept[3], word) end "
        "table.sort(kept[3], function(a, b) return tostring(a) < tostring(b) end) "
        "kept[6] = {xpcall(function() redis.call('x') end, cjson.encode)} "
        "kept[7] = {pcall(loadstring, 'x x'), load(('return 1'):gmatch('.'))} "
        "kept[8] = setmetatable({}, {__mode = 'v', __index = function(_, k) return k .. k end}).x "
        "redis.setresp(3) redis.log(1, 'x') collectgarbage() "
        "return {deep(40), redis.call('echo', 12), redis.call('dialect'), {ok = kept[8]}}",
        "*4 :40 $2 12 *0 +xx", "for _, value in pairs(kept) do cmsgpack.pack(value) end"},
};

static void arm(enum fault fault, int64_t point)
{
    allocations_stay_failed = fault == FAULT_ALL_ALLOCATIONS;
    if (fault == FAULT_STEPS) {
        limits.steps = (uint64_t)point * 41;
    } else if (fault == FAULT_TIME) {
        limits.time_ns = 1000000000;
        late_look = looks + (uint64_t)point;
    } else {
        allocations_left = point;
        return;
    }
    /* as if a huge string existed: the hook then checks the limits after every instruction */
    interpreter->meter.large[40] = 1;
    interpreter->meter.interval = 1;
}

/* Compiles and runs the text with a fault at that point. False: the run ended before the point. */
static bool interrupt(
    const char *text, const char *function, const char *result, enum fault fault, int64_t point)
{
    enum script_kind kind = function != NULL ? SCRIPT_LIBRARY : SCRIPT_PLAIN;
    struct script_limits usual = limits;
    logged.size = 0;
    cr_assert_not_null(buffer_reserve(&out, 4096));
    cr_assert_not_null(buffer_reserve(&logged, 4096));
    arm(fault, point);
    const struct script *script = compile(kind, text);
    if (script == NULL && fault == FAULT_STEPS) {
        /* compiling and running count their steps separately */
        limits = usual;
        script = compile(kind, text);
        arm(fault, point);
    }
    const char *got = run(script, function);
    bool reached = allocations_left < 0 || got[0] == '-';
    allocations_left = INT64_MAX;
    late_look = UINT64_MAX;
    interpreter->meter.large[40] = 0;
    interpreter->meter.interval = METER_LOOK_STEPS;
    limits = usual;
    if (strcmp(got, result) != 0 && strstr(got, "exceeded the limit") == NULL)
        cr_assert_not_null(strstr(got, "memory"), "point %lld gives %s", (long long)point, got);
    return reached;
}

/* The number of allocations that load a library varies by one with the heap's addresses. Faults that are counted from
 * before the load can therefore skip an allocation of the call; AS_LOADED_LIBRARY counts from the call. */
enum form { AS_SCRIPT, AS_LIBRARY, AS_LOADED_LIBRARY };

static void interrupt_everywhere(const struct workload *load, enum form form, enum fault fault)
{
    bool in_library = form != AS_SCRIPT;
    char text[3000];
    (void)snprintf(text, sizeof text,
        in_library ? "#!lua name=a\n%s redis.register_function('work', function() %s end) "
                     "redis.register_function('check', function() %s return true end)"
                   : "%s %s",
        load->locals, load->work, load->check);
    const char *function = in_library ? "work" : NULL;
    int64_t point = 0;
    for (bool reached = true; reached; point++) {
        if (form == AS_LOADED_LIBRARY) cr_assert_not_null(compile(SCRIPT_LIBRARY, text));
        reached = interrupt(text, function, load->result, fault, point);
        if (in_library) {
            /* a second error would follow any stale jump buffer that the first has left */
            for (int64_t next = 0; next < 12 && fault <= FAULT_ALL_ALLOCATIONS; next++)
                (void)interrupt(text, "check", ":1", FAULT_ONE_ALLOCATION, next);
            const char *got = run(compile(SCRIPT_LIBRARY, text), "check");
            cr_assert_str_eq(got, ":1", "point %lld leaves %s", (long long)point, got);
        }
        cr_assert_str_eq(
            run(compile(in_library ? SCRIPT_LIBRARY : SCRIPT_PLAIN, text), function), load->result);
        gives("return type(math) .. #KEYS", "$6 table1");
        script_forget(interpreter, in_library ? SCRIPT_LIBRARY : SCRIPT_PLAIN);
        if (fault > FAULT_ALL_ALLOCATIONS) continue;
        end(); /* a new interpreter makes the same allocations again; closing checks for leaks */
        begin();
    }
    cr_assert_gt(point, 20);
}

static void interrupt_all_workloads(enum fault fault)
{
    for (size_t i = 0; i < sizeof workloads / sizeof *workloads; i++) {
        interrupt_everywhere(&workloads[i], AS_SCRIPT, fault);
        interrupt_everywhere(&workloads[i], AS_LIBRARY, fault);
        if (fault <= FAULT_ALL_ALLOCATIONS)
            interrupt_everywhere(&workloads[i], AS_LOADED_LIBRARY, fault);
    }
}

Test(script_faults, each_allocation_fails_in_turn)
{
    interrupt_all_workloads(FAULT_ONE_ALLOCATION);
}

Test(script_faults, memory_runs_out_at_each_allocation)
{
    interrupt_all_workloads(FAULT_ALL_ALLOCATIONS);
}

Test(script_faults, steps_run_out_at_each_point)
{
    interrupt_all_workloads(FAULT_STEPS);
}

Test(script_faults, time_runs_out_at_each_look_at_the_clock)
{
    interrupt_all_workloads(FAULT_TIME);
}

Test(script_faults, opening_fails_cleanly_at_each_allocation)
{
    struct interpreter *opened = NULL;
    for (int64_t point = 0; opened == NULL; point++) {
        arm(FAULT_ALL_ALLOCATIONS, point);
        opened = script_open("7.2.4", 1);
        allocations_left = INT64_MAX;
    }
    script_close(interpreter);
    interpreter = opened;
    gives("return cjson.encode(KEYS)", "$5 [\"k\"]");
}
