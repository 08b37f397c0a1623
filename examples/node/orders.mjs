// A queue that loses no order and books none twice, with ioredis and a stream.
//
//   node orders.mjs add           reads lines "ID ITEM COUNT" and queues them
//   node orders.mjs work [NAME]   books what is queued, prints the totals and ends
//
// When a connection breaks, ioredis sends what was not answered again. So every command here is harmless to repeat.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";

const PATIENCE_MS = 30_000;
const QUEUE = "{shop}:orders", SOLD = "{shop}:sold"; // the hash tag keeps the keys of a script in one range

function fail(message) {
  console.error(message);
  process.exit(1);
}

// Every node is also a Sentinel, so the library finds the new master when the old one has died.
// A node answers within two seconds, if only with an error; one that takes longer hangs.
const password = process.env.DURAMEN_PASSWORD;
const sentinels = (process.env.DURAMEN_NODE ?? "127.0.0.1:7379").split(",").map((address) => {
  const [, host, port] = address.match(/^(?:\[?(.*?)\]?:)?(\d+)$/) ?? fail(`write HOST:PORT, not "${address}"`);
  return { host: host ?? "127.0.0.1", port: Number(port) };
});
const db = new Redis({
  sentinels, name: "mymaster", password, sentinelPassword: password,
  connectTimeout: 3000, sentinelCommandTimeout: 3000, socketTimeout: 3000, commandTimeout: PATIENCE_MS,
});
db.on("error", (error) => /WRONGPASS|NOAUTH/.test(error.message) && fail(error.message)); // else it connects again

db.defineCommand("addOnce", { numberOfKeys: 2, lua: `
  if redis.call('SET', KEYS[2], 1, 'NX', 'EX', 7 * 86400) then
    redis.call('XADD', KEYS[1], '*', 'item', ARGV[1], 'count', ARGV[2])
  end` });
db.defineCommand("bookOnce", { numberOfKeys: 2, lua: `
  if redis.call('XACK', KEYS[1], 'bookers', ARGV[1]) == 1 then
    redis.call('HINCRBY', KEYS[2], ARGV[2], ARGV[3])
    redis.call('XDEL', KEYS[1], ARGV[1])
  end` });

// The library repeats a command whose connection broke, but not one that was answered with an error.
async function patiently(command) {
  for (const until = Date.now() + PATIENCE_MS; ; await sleep(100)) {
    try {
      return await command();
    } catch (error) {
      if (!/^(UNKNOWN|CLUSTERDOWN|TRYAGAIN)/.test(error.message) || Date.now() > until) throw error;
      db.disconnect(true); // and connect anew: this node may be cut off from the others
    }
  }
}

async function add() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [, id, item, count] = line.match(/^(\S+) (\S+) ([1-9]\d{0,8})$/) ?? fail(`write ID ITEM COUNT, not "${line}"`);
    await patiently(() => db.addOnce(QUEUE, `{shop}:seen:${id}`, item, count));
    console.log(`${id} queued`);
  }
}

// An order stays in the stream until it is booked. First come those that were given to this worker in an answer that
// was lost; then those of workers that have died; then new ones.
async function take(worker) {
  const read = async (from) =>
    (await db.xreadgroup("GROUP", "bookers", worker, "COUNT", 100, "STREAMS", QUEUE, from))?.[0][1] ?? [];
  const claim = async () => (await db.xautoclaim(QUEUE, "bookers", worker, 60_000, 0))[1];
  for (const source of [() => read("0"), claim, () => read(">"), () => read("0")]) {
    const orders = await patiently(source);
    if (orders.length > 0) return orders;
  }
  return [];
}

async function work(worker = "worker") {
  await patiently(() => db.xgroup("CREATE", QUEUE, "bookers", 0, "MKSTREAM")).catch((error) => {
    if (!error.message.startsWith("BUSYGROUP")) throw error;
  });
  for (let orders; (orders = await take(worker)).length > 0; ) {
    for (const [id, [, item, , count]] of orders) await patiently(() => db.bookOnce(QUEUE, SOLD, id, item, count));
  }
  const sold = await patiently(() => db.hgetall(SOLD));
  for (const item of Object.keys(sold).sort()) console.log(`${item}: ${sold[item]} sold`);
}

const action = { add, work }[process.argv[2]] ?? fail("write add or work");
await action(process.argv[3]).catch((error) => fail(`not confirmed; it is safe to run this again: ${error.message}`));
db.disconnect();
