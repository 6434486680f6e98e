import assert from 'node:assert/strict'
import { needs, packagePython } from '../kit/programs.ts'
import { runCampaign } from './interruptions/campaign.ts'

/** A number of seeds, or a range. Time is real, so the default is a range without a program that waits for long. */
const RANGE = process.env['PYTHON_SEEDS'] ?? '214-237'

/** The programs and faults of the default seeds reach each of these, whatever the timing. */
const EXPECTED = [
  ...['SIGTERM', 'SIGKILL', 'gateway stop', 'gateway crash'].map((fault) => `${fault} during a handler`),
  ...['gateway stop', 'gateway crash'].map((fault) => `${fault} with a channel`),
  ...['step', 'outer', 'child', 'wait'].flatMap((kind) => [`async replayed ${kind}`, `plain replayed ${kind}`]),
  ...['error', 'timedOut', 'interrupted', 'postpone', 'throw'].flatMap((event) => [`async ${event}`, `plain ${event}`]),
  ...['async decided', 'async nak', 'async term', 'async undone', 'parked', 'cancelled', 'drained']
]

function seedsOf(range: string): number[] {
  const [, first = '1', last] = /^(?:(\d+)-)?(\d+)$/.exec(range) ?? []
  assert.ok(Number(first) <= Number(last), `PYTHON_SEEDS must be like 100 or 100-499, but is "${range}".`)
  return Array.from({ length: Number(last) - Number(first) + 1 }, (_, index) => Number(first) + index)
}

needs('package-python').describe('generated programs in Python, behind a round-robin proxy [slow]', () => {
  it('keep the guarantees of steps, waits and undo while workers and gateways stop and crash', async function () {
    const seeds = seedsOf(RANGE)
    this.timeout(600_000 + seeds.length * 10_000)
    const { reached, violations, served } = await runCampaign(packagePython(), seeds)
    if (process.env['PYTHON_SEEDS'] !== undefined) console.log(reached)
    assert.equal(violations.length, 0, violations.map(({ message }) => message).join('\n\n'))
    assert.ok(served.length > 2 && served.every((count) => count > 0), `the gateways have served ${served}`)
    const missed = EXPECTED.filter((event) => reached[event] === undefined)
    assert.deepEqual(missed, [], `too few seeds to reach ${missed.join(', ')}`)
    assert.ok(reached['compared']! > reached['programs']! / 2, 'most programs are compared with the reference')
  })
})
