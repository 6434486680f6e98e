/** Damages the files of a voter. The store's log files hold Raft logs, snapshots and pages. */

import type { SeededRandom } from '../../seeded-random.ts'
import type { Files } from './hosts.ts'

const LOG_FILE = /^(store\/)?\d+\.log$/
/** Part of the padding of a job's data or result, or of a publication. */
const PADDING = / of (?:job|publication)-\d+>/g

/** Flips up to three bits, and describes them. Half of them hit a payload, in the log or in a page. */
export async function flipBits(chance: SeededRandom, files: Files): Promise<string> {
  const flipped: string[] = []
  for (let count = 1 + chance.below(3); count > 0; count--) {
    const all = [...(await files.read())].filter(([path, bytes]) => bytes.length > 0 && !path.endsWith('reserve'))
    const inPayload = chance.happens(0.5)
    const [path, bytes] = inPayload ? largest(all.filter(([path]) => LOG_FILE.test(path))) : chance.pick(all)
    const payloads = inPayload ? Array.from(Buffer.from(bytes).toString('latin1').matchAll(PADDING)) : []
    const offset = payloads.length > 0 ? chance.pick(payloads).index : chance.below(bytes.length)
    await files.flipBit(path, offset, chance.below(8))
    flipped.push(`${path} at ${offset}`)
  }
  return `flipped bits in ${flipped.join(', ')}`
}

/** Truncates one file, most often the newest log file, and describes it. */
export async function truncateFile(chance: SeededRandom, files: Files): Promise<string> {
  const all = [...(await files.read())].filter(([, bytes]) => bytes.length > 0).sort(([a], [b]) => (a < b ? -1 : 1))
  const [path, { length }] = chance.happens(0.7) ? all.findLast(([path]) => LOG_FILE.test(path))! : chance.pick(all)
  const size = chance.below(length)
  await files.truncate(path, size)
  return `truncated ${path} from ${length} to ${size} bytes`
}

export async function eraseDisk(_: SeededRandom, files: Files): Promise<string> {
  await files.erase()
  return 'erased the disk'
}

function largest(files: [string, Uint8Array][]): [string, Uint8Array] {
  return files.reduce((most, file) => (file[1].length > most[1].length ? file : most))
}
