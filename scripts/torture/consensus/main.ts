/**
 * Kills, suspends and partitions five voter processes while clients read, write and compare-and-set. Then checks that
 * the history is linearizable and that every voter has all acknowledged writes.
 *
 *   npm run torture:consensus                       40 rounds of faults
 *   npm run torture:consensus -- --rounds 8 --keep history.jsonl
 *
 * Partitions need root and are skipped without it. Use `npm run linearizable` to recheck a kept history.
 * The exit code is 1 if a guarantee was violated. test/integration/consensus-torture.spec.ts runs a short version.
 */
import { copyFile } from 'node:fs/promises'
import { argumentsOf } from '../../arguments.ts'
import { verdictText } from '../../simulate/linearizability/report.ts'
import { Trial } from './trial.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: { rounds: { type: 'string', default: '40' }, keep: { type: 'string' } }
})

await using trial = await Trial.begin({ rounds: Number(options.rounds), told: console.log })
const { operations, unknown, verdicts, acknowledged, lost, file } = await trial.run()
if (options.keep !== undefined) await copyFile(file, options.keep)
const wrong = verdicts.filter(({ answer }) => answer !== 'linearizable')
for (const verdict of wrong) console.log(verdictText(verdict))
console.log(
  `${operations} operations, ${unknown} with unknown outcome; ${verdicts.length} keys, ${wrong.length} not linearizable or ` +
    `undecided; ${acknowledged} writes acknowledged, ${lost.length} lost`
)
if (wrong.length > 0 || lost.length > 0) process.exitCode = 1
