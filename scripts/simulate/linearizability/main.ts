/**
 * Checks whether a history of reads, writes and compare-and-sets on a key-value store is linearizable.
 *
 *   npm run linearizable -- history.jsonl
 *
 * Each line is one operation, `{ client, op, key, value, start, end, result }`. Lines may be in any order:
 *
 *   {"client":1,"op":"write","key":"x","value":7,"start":10,"end":14}
 *   {"client":2,"op":"read","key":"x","start":12,"end":15,"result":null}                   the key was absent
 *   {"client":1,"op":"cas","key":"x","value":[7,8],"start":20,"end":null,"result":null}    the outcome is unknown
 *
 * Exit code: 0 if every key is linearizable, 1 if one is not, 2 if one is undecided or the file is unreadable.
 */
import { readFileSync } from 'node:fs'
import { argumentsOf } from '../../arguments.ts'
import { check } from './check.ts'
import { type Operation, parseHistory } from './history.ts'
import { verdictText } from './report.ts'

const { positionals } = argumentsOf(import.meta.url, { allowPositionals: true })
const [file] = positionals
if (positionals.length !== 1 || file === undefined) fail('usage: npm run linearizable -- FILE')

const began = performance.now()
const verdicts = check(read(file))
for (const verdict of verdicts) if (verdict.answer !== 'linearizable') console.log(verdictText(verdict))
const count = (wanted: string): number => verdicts.filter(({ answer }) => answer === wanted).length
const operations = verdicts.reduce((sum, verdict) => sum + verdict.operations, 0)
const [good, bad, open] = [count('linearizable'), count('not linearizable'), count('undecided')]
const took = ((performance.now() - began) / 1_000).toFixed(2)
console.log(`${operations} operations, keys: ${good} linearizable, ${bad} not, ${open} undecided, in ${took} s`)
process.exitCode = bad > 0 ? 1 : open > 0 ? 2 : 0

function read(path: string): Operation[] {
  try {
    return parseHistory(readFileSync(path, 'utf8'))
  } catch (error) {
    return fail(`${path}: ${error instanceof Error ? error.message : error}`)
  }
}

function fail(text: string): never {
  console.error(text)
  process.exit(2)
}
