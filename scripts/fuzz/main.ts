/**
 * Coverage-guided fuzzing of the decoders. Looks for crashes, hangs, memory leaks and values that do not survive a
 * round trip. Starts from the inputs in `corpus/` and adds new ones.
 *
 *   npm run fuzz                                    one minute, shared by all targets
 *   npm run fuzz -- --seconds 3600 --only raft      one hour for targets whose name contains "raft"
 *   npm run fuzz -- --only raft --input BASE64      replay one input
 *
 * The exit code is 1 if a fault was found. test/fuzz runs a short version.
 */
import { argumentsOf } from '../arguments.ts'
import { fuzz, replayInput } from './campaign.ts'
import { writeCorpus } from './corpus.ts'
import { MISSING, nodeForJazzer } from './glibc.ts'
import { targets } from './targets/index.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    seconds: { type: 'string', default: '60' },
    only: { type: 'string', default: '' },
    input: { type: 'string' }
  }
})

const chosen = targets.filter(({ name }) => name.includes(options.only))
if (chosen.length === 0) {
  console.error(
    `No fuzz target matches "${options.only}". The targets are: ${targets.map(({ name }) => name).join(', ')}`
  )
  process.exit(2)
}

if (options.input !== undefined) {
  const target = chosen.find(({ name }) => name === options.only) ?? chosen[0]!
  const taken = target.play(Buffer.from(options.input, 'base64'))
  console.log(`${target.name}: ${taken ? 'taken' : 'refused'}`)
  process.exit()
}

const node = nodeForJazzer()
if (node === undefined) {
  console.error(MISSING)
  process.exit(2)
}
const ms = (Number(options.seconds) * 1_000) / chosen.length
const names = chosen.map(({ name }) => name)
await fuzz({ node, names, ms }, ({ name, played, corpus, fault }) => {
  console.log(`${name}: ${played} inputs, ${fault === undefined ? `${corpus.length} kept` : 'FAULT'}`)
  if (fault === undefined) return writeCorpus(name, corpus)
  process.exitCode = 1
  console.log(`${fault.text}\n  again: ${replayInput(name, fault.input)}`)
})
