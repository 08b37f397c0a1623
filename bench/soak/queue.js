'use strict'
// The soak's BullMQ queue: queue.js JOBS_A_SECOND STALL_SECONDS DATABASE PORT...
// Adds and processes jobs until standard input ends. Then prints as JSON how many were acknowledged, how many of those never
// ran, and each error or stall. It finds a node as a client of Sentinel does, so it goes on when its node stops.
const { Queue, Worker } = require('bullmq')

const DRAIN_MS = 120000
const [rate, stallSeconds, db, ...ports] = process.argv.slice(2).map(Number)
const connection = { name: 'mymaster', db, sentinels: ports.map(port => ({ host: '127.0.0.1', port })) }
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))
const waiting = new Set()
const errors = []
let ends = false

function note(error) {
  errors.push({ time: Date.now() / 1000, reply: error.name === 'ReplyError', message: error.message })
}

async function main() {
  process.stdin.on('end', () => { ends = true }).resume()
  const queue = new Queue('soak', { connection }).on('error', note)
  new Worker('soak', async job => waiting.delete(job.data.number), { connection, concurrency: 8 }).on('error', note)
  let acknowledged = 0
  for (let number = 0, due = Date.now(); !ends; number++) {
    const began = Date.now()
    waiting.add(number)
    try {
      await queue.add('mail', { number, text: 'x'.repeat(200) }, { jobId: `job-${number}`, removeOnComplete: 1000 })
      acknowledged++
    } catch (error) {
      waiting.delete(number)
      note(error)
    }
    if (Date.now() - began >= stallSeconds * 1000) note(new Error(`adding a job took ${Date.now() - began} ms`))
    due = Math.max(due + 1000 / rate, Date.now() - 1000)
    await sleep(Math.max(0, due - Date.now()))
  }
  for (const end = Date.now() + DRAIN_MS; waiting.size > 0 && Date.now() < end;) await sleep(100)
  process.stdout.write(JSON.stringify({ acknowledged, lost: waiting.size, errors }), () => process.exit(0))
}

main()
