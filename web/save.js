// Writes an edit only if the key still has what the user has seen.
//
// The first request watches the key, reads the edited element again, and gets the key's version. The second writes, in a
// transaction, if that version is still the key's. So a change of another element only repeats the two, and is no conflict.

import { Refusal } from './ask.js';
import { bytesOf, isSame } from './binary.js';
import { showForm } from './dialog.js';
import { failWrite, isError, must, run, send } from './resp.js';
/** @import { Edit, Place, Reply } from './types.js' */

const TRIES = 10;

/** @param {Reply} one @param {Reply} other */
const isEqual = (one, other) => (one === null || other === null ? one === other : isSame(bytesOf(one), bytesOf(other)));

// Returns the key's version, and the error if this bucket or user cannot have a transaction.
/** @param {Place} place @param {Edit} edit */
async function check({ bucket, key }, { expects, conflict = 'the key has changed since it was read' }) {
  const { replies: [watch, ...rest], version } = await send(bucket, [['WATCH', key], ...expects.map(([command]) => command), ['MULTI'], ['EXEC']]);
  expects.forEach(([, wanted], index) => {
    const reply = rest[index];
    const hasOtherType = isError(reply) && reply.message.startsWith('WRONGTYPE');
    if (hasOtherType || !isEqual(must(reply), wanted)) throw new Refusal(409, `nothing was changed, because ${conflict}`);
  });
  return { version, obstacle: [watch, ...rest.slice(-2)].find(isError) };
}

/** @param {Place} place @param {Edit} edit @param {Refusal} obstacle */
async function saveUnguarded(place, edit, obstacle) {
  if ((await edit.writes(false)).length > 1) throw obstacle;
  const agrees = await showForm({ title: 'Write without a transaction?', action: 'Write', isDangerous: true,
    text: `The key is checked once more, but a change in the moment after that would be lost. The node says: ${obstacle.message}` });
  if (!agrees) throw new Refusal(409, 'nothing was changed');
  await check(place, edit);
  await run(place.bucket, ...(await edit.writes(false))[0]).catch(failWrite);
}

// False: the key has got another version, and nothing was written.
/** @param {Place} place @param {Edit} edit @param {string | null} version */
async function commit({ bucket, key }, edit, version) {
  const commands = [['WATCH', key], ['MULTI'], ...await edit.writes(true), ['EXEC']];
  try {
    const { replies } = await send(bucket, commands, { headers: version === null ? { 'If-None-Match': '*' } : { 'If-Match': version } });
    const results = replies.map(must).at(-1);
    results?.forEach(must);
    return results !== null;
  } catch (error) {
    if (error.status === 412) return false;
    return failWrite(error);
  }
}

// An edit that expects nothing is one command that can overwrite nothing. Throws a Refusal.
/** @param {Place} place @param {Edit} edit */
export async function save(place, edit) {
  if (edit.expects.length === 0) return run(place.bucket, ...(await edit.writes(false))[0]).catch(failWrite);
  for (let tried = 0; tried < TRIES; tried++) {
    const { version, obstacle } = await check(place, edit);
    if (obstacle) return saveUnguarded(place, edit, obstacle);
    if (await commit(place, edit, version)) return undefined;
  }
  throw new Refusal(409, 'nothing was changed, because other clients write this key too often; try again, or type the command');
}
