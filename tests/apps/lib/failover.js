'use strict'
// The writer, consumer and subscriber of failover.py, for any client of Node.js.
const { setTimeout: sleep } = require('node:timers/promises')

const [role, name, ...ports] = process.argv.slice(2)

async function repeat(work) {
  for (let number = 1; ; number++) {
    try {
      await work(String(number))
    } catch (error) {
      console.log(`error ${error.message}`)
      await sleep(100)
    }
  }
}

const roles = {
  write: client => repeat(async number => {
    await client.push(`${name}:queue`, number)
    await client.publish(`${name}:news`, number)
    console.log(`wrote ${number}`)
    await sleep(50)
  }),
  consume: client => repeat(async () => console.log(`took ${await client.move(`${name}:queue`, `${name}:taken`)}`)),
  subscribe: client => client.subscribe(`${name}:news`, message => console.log(`heard ${message}`)),
}

module.exports = {
  sentinels: ports.map(port => ({ host: '127.0.0.1', port: Number(port) })),
  password: process.env.PASSWORD,
  run: roles[role],
}
