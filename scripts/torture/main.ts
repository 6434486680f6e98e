/**
 * Sends durable messages between two processes, kills them repeatedly, and checks for losses and duplicate effects.
 *
 *   npm run torture                                      100,000 messages for each guarantee and disk
 *   npm run torture -- --messages 5000 --kills 10        a shorter run
 *   npm run torture -- --guarantee exactly-once --disk unsynced
 *
 * Disks: `file` is the real disk, whose page cache survives a kill. `unsynced` loses all unsynced writes in a kill.
 * `failing` also fails one sync in 50.
 *
 * The exit code is 1 if a guarantee was violated. test/integration/torture.spec.ts runs a short version.
 */
import { argumentsOf } from '../arguments.ts'
import type { Guarantee } from './host-script.ts'
import { Torture } from './torture.ts'

const GUARANTEES: readonly Guarantee[] = ['at-least-once', 'exactly-once']
const DISKS = { file: undefined, unsynced: {}, failing: { syncFailure: 0.02 } }

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    messages: { type: 'string', default: '100000' },
    kills: { type: 'string', default: '40' },
    guarantee: { type: 'string' },
    disk: { type: 'string' }
  }
})

for (const guarantee of GUARANTEES.filter((name) => [undefined, name].includes(options.guarantee as Guarantee))) {
  for (const [disk, faults] of Object.entries(DISKS).filter(([name]) => [undefined, name].includes(options.disk))) {
    const began = performance.now()
    const settings = { guarantee, messages: Number(options.messages), kills: Number(options.kills), faults }
    await using torture = await Torture.begin({ ...settings, told: progress })
    const { acknowledged, unknown, lost, twice, kills } = await torture.run()
    const broken = lost.length > 0 || (guarantee === 'exactly-once' && twice.length > 0)
    if (broken) process.exitCode = 1
    progress('')
    console.log(
      `${guarantee}, disk ${disk}: ${acknowledged} acknowledged, ${unknown} with unknown outcome, ` +
        `${kills.sender} + ${kills.receiver} kills, ${((performance.now() - began) / 1_000).toFixed(1)} s: ` +
        `${lost.length} lost, ${twice.length} applied twice${broken ? ': BROKEN' : ''}`
    )
  }
}

function progress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${text}`)
}
