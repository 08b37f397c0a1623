"""What each command needs beside the right to run it, written down apart from the program's own table.

In a call, R, W, RW and E stand for a key that needs the right to read, to write, both, or either; CHANNEL and PATTERN
for those. Behind a semicolon: `all R` or `all W`, the right to all keys of the bucket; `everywhere`, of all buckets;
`here`, the bucket alone; `bucket NAME`, another one.
"""

CALLS = """
append W v|decr RW|decrby RW 1|get R|getdel RW|getex RW|getrange R 0 1|getset RW v|incr RW|incrby RW 1|incrbyfloat RW 1
mget R R|mset W v W v|msetnx W v W v|psetex W 9999 v|set W v|set W get|set RW v ex 99 get|setex W 99 v|setnx W v
increx RW|increx RW byint 2 ex 9|delex W|delex W ifeq v|delifeq W v|digest R|msetex 2 W v W v nx|set W v ifeq v
setrange W 0 v|strlen E|substr R 0 1|lcs R R
bitcount R|bitfield R get u1 0|bitfield RW get u1 0 set u1 0 1|bitfield RW overflow sat incrby u1 0 1|bitfield_ro R get u1 0
bitop and W R R|bitpos R 1|getbit R 0|setbit RW 0 1|pfadd W v|pfcount R R|pfdebug encoding RW|pfmerge RW R R
move RW 1;bucket 1|swapdb 0 1;bucket 0;bucket 1;all R;all W
copy R W|copy R W db 1;bucket 1|del W W|unlink W W|exists E E|touch E E|type E|rename RW W|renamenx RW W|dump R|restore W 0 v
object encoding E|object freq E|object idletime E|object refcount E|memory usage E|watch E E
expire W 99|expireat W 9999999999|pexpire W 99999|pexpireat W 9999999999999|persist W|ttl R|pttl R|expiretime R|pexpiretime R
sort R|sort R store W|sort R by nosort get #|sort R by *;all R|sort R limit 0 1 get *->f store W;all R|sort_ro R|sort_ro R get *;all R
hdel W f|hexists E f|hget R f|hgetall R|hincrby RW f 1|hincrbyfloat RW f 1|hkeys R|hlen E|hmget R f|hmset W f v|hrandfield R
hset W f v|hsetnx W f v|hstrlen E f|hvals R|hscan R 0|hexpire W 99 fields 1 f|hexpireat W 9999999999 fields 1 f
hpexpire W 99999 fields 1 f|hpexpireat W 9999999999999 fields 1 f|hpersist W fields 1 f|hexpiretime R fields 1 f
hpexpiretime R fields 1 f|httl R fields 1 f|hpttl R fields 1 f|hgetdel RW fields 1 f|hgetex RW fields 1 f|hsetex W fields 1 f v
blmove RW W left left 0.001|blmpop 0.001 2 RW RW left|blpop RW RW 0.001|brpop RW RW 0.001|brpoplpush RW W 0.001|lindex R 0
linsert W before v v|llen E|lmove RW W left left|lmpop 2 RW RW left|lpop RW|lpos R v|lpush W v|lpushx W v|lrange R 0 1|lrem W 0 v
lmovem RW W left left|lset W 0 v|ltrim W 0 1|rpop RW|rpoplpush RW W|rpush W v|rpushx W v
sadd W v|scard E|sdiff R R|sdiffstore W R R|sinter R R|sintercard 2 R R|sinterstore W R R|sismember E v|smembers R|smismember R v
smove RW W v|spop RW|srandmember R|srem W v|sunion R R|sunionstore W R R|sscan R 0
bzmpop 0.001 2 RW RW min|bzpopmax RW RW 0.001|bzpopmin RW RW 0.001|zadd W 1 v|zcard E|zincrby RW 1 v|zmpop 2 RW RW min|zmscore R v
zpopmax RW|zpopmin RW|zrandmember R|zrank R v|zrem W v|zrevrank R v|zscore R v|zdiff 2 R R|zdiffstore W 2 R R|zinter 2 R R
zintercard 2 R R|zinterstore W 2 R R|zunion 2 R R|zunionstore W 2 R R|zcount R 0 1|zlexcount R - +|zrange R 0 1|zrangebylex R - +
zrangebyscore R 0 1|zrangestore W R 0 1|zremrangebylex W - +|zremrangebyrank W 0 1|zremrangebyscore W 0 1|zrevrange R 0 1
zrevrangebylex R + -|zrevrangebyscore R 1 0|zscan R 0
geoadd W 1 1 v|geodist R v v|geohash R v|geopos R v|georadius R 1 1 1 m|georadius R 1 1 1 m store W|georadius_ro R 1 1 1 m
georadiusbymember R v 1 m storedist W|georadiusbymember_ro R v 1 m|geosearch R frommember v byradius 1 m
geosearchstore W R frommember v byradius 1 m
xlen E|xrange R - +|xrevrange R + -|xgroup create W g 0|xgroup createconsumer W g c|xgroup delconsumer W g c|xgroup destroy W g
xgroup setid W g 0|xinfo consumers R g|xinfo groups R|xinfo stream R|xack W g 1-1|xautoclaim RW g c 0 0|xclaim RW g c 0 1-1
xpending R g|xread count 1 streams R R 0 0|xreadgroup group streams c streams RW RW > >|xackdel W g ids 1 1-1|xadd W * f v
xdel W 1-1|xdelex W ids 1 1-1|xsetid W 1-1|xtrim W maxlen 1|xnack W g fail ids 1 1-1|xcfgset W idmp-maxsize 1
bf.add W v|bf.madd W v|bf.insert W items v|bf.reserve W 0.1 9|bf.loadchunk W 1 v|bf.exists R v|bf.mexists R v|bf.card R|bf.info R
bf.debug R|bf.scandump R 0
json.arrappend RW $ 1|json.arrindex R $ 1|json.arrinsert RW $ 0 1|json.arrlen R|json.arrpop RW|json.arrtrim RW $ 0 1|json.clear RW
json.debug memory R|json.del RW|json.forget RW|json.get R|json.merge RW $ 1|json.mget R R $|json.mset RW $ 1 RW $ 1|json.numincrby RW $ 1
json.nummultby RW $ 1|json.numpowby RW $ 1|json.objkeys R|json.objlen R|json.resp R|json.set RW $ 1|json.strappend RW 1|json.strlen R
json.toggle RW $|json.type R
eval return(1) 2 RW RW|eval_ro return(1) 2 R R|evalsha x 1 RW|evalsha_ro x 1 R|fcall x 1 RW|fcall_ro x 1 R
job run x keys 2 RW RW|job submit x keys 2 RW RW|job read x keys 2 R R
own W|own.check E 1|own.info E|own.release W|own.renew W 1|fence 1 set W v|fence 1 get R|duramen.once x 1 getdel RW
ft.create x x x x;here|ft.alter x x x x;here|ft.drop x;here|ft.dropindex x;here|ft._list;here|ft.info x;here|ft.tagvals x x;here
ft.aliasadd x x;here|ft.aliasupdate x x;here|ft.aliasdel x;here|ft.search x *;here|ft.aggregate x *;here
ft.aggregate x * withcursor;here|ft.cursor read x 1;here|ft.cursor del x 1;here
keys *;here|scan 0;here|cluster getkeysinslot 0 1;here|duramen.watch x;here|duramen.page x;here
dbsize;all R|randomkey;all R|cluster countkeysinslot 0;all R|flushdb;all W|flushall;all W;everywhere
monitor;all R;everywhere|slowlog get;all R;everywhere|sync;all R;everywhere
migration get;all R;all W;everywhere|migration count 0;all R;all W;everywhere|migration gather x;all R;all W;everywhere
migration request x;all R;all W;everywhere|migration apply x x;all R;all W;everywhere|migration piece W t x x;all R;all W;everywhere
select 0;bucket 0|select 1;bucket 1|bucket info 1;bucket 1;all R|bucket drop 1;bucket 1;all W|bucket set 1 x;bucket 1;all W
bucket create 1 mode x;bucket 1
publish CHANNEL v|spublish CHANNEL v|subscribe CHANNEL CHANNEL|ssubscribe CHANNEL CHANNEL|psubscribe PATTERN PATTERN
"""

# They tell nothing of keys or channels, and change none: the right to run them is all.
PLAIN = """
asking discard duramen.unwatch echo exec info lastsave lolwut multi pfselftest ping readonly readwrite role time unwatch wait
bgsave save shutdown waitaof debug unsubscribe punsubscribe sunsubscribe command replconf
acl: cat deluser dryrun genpass getuser help list load log save setuser users whoami
bucket: help list
client: capa pause unpause
client: caching getname getredir help id info kill list no-evict no-touch reply setinfo setname tracking trackinginfo unblock
cluster: addslots addslotsrange bumpepoch delslots delslotsrange failover flushslots forget help info keyslot meet myid
cluster: myshardid nodes replicas replicate reset saveconfig set-config-epoch setslot shards slaves slots
command: count docs getkeys getkeysandflags help info list
config: get help resetstat rewrite set
ft.cursor: help
function: delete dump flush help kill list load restore stats
job: cancel define drop help list names result show wait
json.debug: help
latency: doctor graph help histogram history latest reset
memory: doctor help malloc-stats purge stats
migration: help
module: help list
object: help
pubsub: channels help numpat numsub shardchannels shardnumsub
script: exists flush help kill load show
sentinel: ckquorum failover flushconfig get-master-addr-by-name get-primary-addr-by-name help is-master-down-by-addr master masters
sentinel: monitor myid pending-scripts primaries primary remove replicas reset sentinels set slaves
slowlog: help len reset
xgroup: help
xinfo: help
"""

# Everybody may give them.
FREE = {"auth", "hello", "quit", "reset"}

# Redis asks for less, though they show values or change a stream.
STRICTER = {"pfdebug", "xautoclaim", "xclaim", "xreadgroup"}

ACCESS = {"R": {"R"}, "W": {"W"}, "RW": {"R", "W"}, "E": set()}


def plain_names():
    names = set()
    for line in PLAIN.strip().splitlines():
        container, _, rest = line.rpartition(": ")
        names |= {container + "|" + name if container else name for name in rest.split()}
    return names


def calls():
    """Each as its words, and what is behind the semicolons."""
    for call in CALLS.strip().replace("\n", "|").split("|"):
        words, *more = call.split(";")
        yield words.split(), more
