/**
 * Looks for bytes from a stranger that a decoder crashes, hangs or grows on, or reads as what it does not write: guided by
 * what of the code each input runs, from the inputs in `corpus/`, to which it adds.
 *
 *   npm run fuzz                                    a minute, shared by all that reads the wire
 *   npm run fuzz -- --seconds 3600 --only raft      an hour for those whose name has this in it
 *   npm run fuzz -- --only raft --input BASE64      one input again
 *
 * The exit code is 1 where anything was found. The short form is test/fuzz.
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
  console.error(`Nothing has “${options.only}” in its name. There are: ${targets.map(({ name }) => name).join(', ')}`)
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
