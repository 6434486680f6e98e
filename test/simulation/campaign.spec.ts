import assert from 'node:assert/strict'
import { campaign, type Outcome, runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText, replay, summaryText } from '../../scripts/simulate/report.ts'
import type { Scenario } from '../../scripts/simulate/scenarios/types.ts'

const echo = { handle: { echo: ({ data }: { data: unknown }) => data } }

/** Asserts an invariant that holds only for even seeds. */
const evenOnly: Scenario = {
  name: 'even-only',
  async play(sim) {
    const mesh = await sim.mesh({ nodes: 2 })
    await mesh.run(mesh.nodes[0]!.agent('echo', echo))
    const caller = await mesh.run(mesh.nodes[1]!.agent('caller'))
    const call = sim.watch(mesh, 'the only call', caller.request('echo', sim.seed, { type: 'echo' }))
    await sim.ended(mesh, [call], 'every call settles')
    sim.must(sim.seed % 2 === 0, 'seeds are even', { seed: sim.seed })
  }
}

describe('a campaign', () => {
  it('names the seed, the invariant and the command that replays it', async () => {
    const outcomes: Outcome[] = []
    const summary = await campaign(evenOnly, 10, 4, (outcome) => outcomes.push(outcome))
    const failed = outcomes.filter(({ violation }) => violation !== undefined)
    assert.deepEqual(
      failed.map(({ seed }) => seed),
      [11, 13]
    )
    assert.equal(summary.failures, 2)
    assert.equal(summary.messages, 4)
    assert.match(summaryText(summary), /even-only +4 seeds, 4 messages, 0 faults, .* 2 FAILED/)
    const text = failureText(failed[0]!)
    assert.match(text, /even-only, seed 11: violated: seeds are even/)
    assert.ok(text.endsWith(`replay: ${replay({ scenario: 'even-only', seed: 11 })}`))
    assert.equal(replay(failed[0]!), 'npm run simulate -- --scenario even-only --seed 11 --trace')
  })

  it('produces a deterministic trace of network and scenario events', async () => {
    const [first, again] = [await runSeed(evenOnly, 6), await runSeed(evenOnly, 6)]
    assert.ok(first.trace.some((line) => line.endsWith('# the only call: resolved')))
    assert.ok(first.trace.some((line) => line.includes('/phoenix/request-response/')))
    assert.deepEqual(again.trace, first.trace)
  })

  const play = (name: string, work: Scenario['play']) => runSeed({ name, play: work }, 1)

  it('treats hangs and exceptions as failures', async () => {
    const forever = await play('forever', async (it) => {
      const mesh = await it.mesh({ nodes: 1 })
      await it.ended(mesh, [it.watch(mesh, 'never', new Promise(() => {}))], 'everything ends')
    })
    assert.equal(forever.violation?.invariant, 'everything ends')
    assert.deepEqual(forever.violation.details['pending'], ['never'])
    const thrown = await play('thrown', async () => {
      throw new RangeError('a fault of the scenario')
    })
    assert.equal(thrown.violation?.invariant, 'the scenario neither throws nor hangs')
  })

  it('records an invariant violation inside a handler', async () => {
    const outcome = await play('inside', async (it) => {
      const mesh = await it.mesh({ nodes: 1 })
      const handle = { ask: () => it.must(false, 'never asked') }
      const agent = await mesh.run(mesh.nodes[0]!.agent('self', { handle }))
      await mesh.run(agent.request('self', 1, { type: 'ask' }).catch(() => undefined))
    })
    assert.equal(outcome.violation?.invariant, 'never asked')
  })
})
