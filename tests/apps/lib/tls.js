'use strict'
// The frame of the Node.js programs in tls/. connect() returns a function that sends a command.
const { readFileSync } = require('node:fs')

function fail(error) {
  console.log(`failed: ${error?.message || error}`)
  process.exit(1)
}

exports.run = async connect => {
  const [port, ca, cert, key, username, password] = process.argv.slice(2).map(word => word || undefined)
  const version = process.env.TLS_VERSION, read = path => path && readFileSync(path)
  const tls = { ca: read(ca), cert: read(cert), key: read(key), minVersion: version, maxVersion: version }
  try {
    const send = await connect({ host: '127.0.0.1', port: Number(port), tls, username, password }, fail)
    const value = 'x'.repeat(100000)
    if (await send('ECHO', value) !== value) fail('the value came back changed')
    console.log(await send('ACL', 'WHOAMI'))
    process.exit(0)
  } catch (error) { fail(error) }
}
