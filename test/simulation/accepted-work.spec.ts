import assert from 'node:assert/strict'
import { runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import { acceptedWork } from '../../scripts/simulate/scenarios/accepted-work/accepted-work.ts'

/** The notes that show that the seeds have reached each kind of call and disturbance. */
const REACHED = [
  /# send \d+ of \S+ resolved$/,
  /# send after .* resolved$/,
  /# send to all .* resolved$/,
  /# book with an id .* resolved$/,
  /# ticket .* resolved$/,
  /# upload \(abort\) .* ERR_ABORTED /,
  /# download \(whole\) .* resolved$/,
  /# pipeline item .* ERR_PIPELINE /,
  /# batch .* resolved$/,
  /# spread .* resolved$/,
  /# delete key-.* resolved$/,
  /# lock .* resolved$/,
  / leads$/,
  /# ada got [1-9]/,
  / ERR_NOT_JOINED /,
  / abandoned \{"/,
  / wakes$/,
  / is ready again$/
]

/** Resolves with the scenario's notes. */
async function play(first: number, last: number): Promise<string[]> {
  const notes: string[] = []
  for (let seed = first; seed <= last; seed++) {
    const outcome = await runSeed(acceptedWork, seed)
    if (outcome.violation !== undefined) assert.fail(failureText(outcome))
    notes.push(...outcome.trace.filter((line) => line.includes(' # ')))
  }
  return notes
}

// `scenarios.spec.ts` runs the seeds 1 and 2.
describe('generated programs with default options', () => {
  it('have the effect of each call that resolved', async () => {
    await play(3, 5)
  })

  it('use every pattern, and meet every kind of disturbance [slow]', async function () {
    // The mutants run beside it, in processes of their own.
    this.timeout(900_000)
    const notes = await play(6, 50)
    for (const pattern of REACHED) {
      assert.ok(
        notes.some((note) => pattern.test(note)),
        `no note matches ${pattern}`
      )
    }
  })
})
