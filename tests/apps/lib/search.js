'use strict'
// What the programs that search share.
const { crc32 } = require('node:zlib')
const { step } = require('./app')

const dimensions = 256

// In place of a model: texts are near if they share words.
function embed(text) {
  const vector = new Array(dimensions).fill(0)
  for (const word of text.toLowerCase().match(/\w+/g)) {
    for (const salt of 'abc') vector[crc32(word.repeat(2) + salt + word.length) % (dimensions - 5)] += 1
  }
  return vector
}

module.exports = {
  dimensions,
  embeddings: { embedQuery: async text => embed(text), embedDocuments: async texts => texts.map(embed) },
  // Calls round(1), round(2)... for APP_BUSY_SECONDS, and returns the last number.
  keepBusy: async round => {
    const end = Date.now() + 1000 * Number(process.env.APP_BUSY_SECONDS || 1)
    let number = 0
    do {
      step(`writing and finding number ${++number}`)
      await round(number)
    } while (Date.now() < end)
    return number
  },
}
