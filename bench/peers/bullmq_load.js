'use strict'
// The load of scripts/benchmark programs with BullMQ: bullmq_load.js SECONDS DATABASE PORT...
// Eight workers do what eight producers add. Prints how many jobs were done a second, as JSON.
const { Queue, Worker } = require('bullmq')

const WORKERS = 8
const BACKLOG = 1000
const [seconds, db, ...ports] = process.argv.slice(2).map(Number)
const name = `bench-${process.pid}`
const options = i => ({ connection: { host: '127.0.0.1', port: ports[i % ports.length], db } })
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))
let added = 0
let done = 0

function fail(error) {
  console.error(error.message)
  process.exit(1)
}

async function produce(i) {
  const queue = new Queue(name, options(i)).on('error', fail)
  for (;;) {
    if (added - done > BACKLOG) await sleep(1)
    else await queue.add('count', { number: added++ }, { removeOnComplete: true })
  }
}

async function main() {
  for (let i = 0; i < WORKERS; i++) {
    new Worker(name, async () => {}, options(i)).on('completed', () => done++).on('error', fail)
    produce(i).catch(fail)
  }
  await sleep(1000)
  const before = done
  await sleep(1000 * seconds)
  console.log(JSON.stringify({ operations_per_second: (done - before) / seconds }))
  process.exit(0)
}

main()
