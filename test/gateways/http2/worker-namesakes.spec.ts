import assert from 'node:assert/strict'
import type { NodeEvent } from '../../../src/index.ts'
import { REPLICATED } from '../../jobs/kit.ts'
import { workerMesh } from './worker-mesh.ts'

const FLAKY = { op: 'step', call: 1, name: 'flaky' }
const ask = (call: number, inputs: string | undefined) => ({ op: 'step', call, name: 'ask', inputs })

async function namesakeMesh() {
  const kit = await workerMesh()
  const gateway = await kit.start('a')
  await kit.run(gateway.ready({ peers: 1 }))
  const events: NodeEvent[] = []
  void (async () => {
    for await (const event of gateway.events()) events.push(event)
  })()

  /**
   * The first attempt gets an error, calls `ask` with each of the `stored` inputs, and throws that error. Each call returns
   * its inputs. The retry begins with a call that has the inputs `first`.
   */
  async function retry(stored: string[], first: string | undefined, id = 'job') {
    await kit.run(kit.front.send('worker', null, { ...REPLICATED, id, retryDelay: 10 }))
    const failing = await kit.begin('a')
    await failing.send('a', FLAKY)
    await failing.send('a', { op: 'throw', frame: '1.0', error: { message: 'down' } })
    for (const [i, inputs] of stored.entries()) {
      await failing.send('a', { ...ask(i + 2, inputs), after: i + 1 })
      await failing.send('a', { op: 'return', frame: `${i + 2}.0`, data: inputs })
    }
    await failing.send('a', { op: 'throw', after: stored.length + 1, causes: [1] })

    const attempt = await kit.begin('a', 0)
    const values = new Map<number, unknown>()
    let after: number | undefined
    let calls = 2
    let isOver = false
    /** Plays the worker for `ms`. A step that runs returns "new". */
    async function play(ms: number, ...commands: object[]) {
      for (const end = kit.world.time.now + ms; !isOver && kit.world.time.now < end; await kit.world.time.advance(50)) {
        const answer = await attempt.send('a', ...commands.splice(0))
        isOver = typeof answer === 'number'
        for (const event of typeof answer === 'number' ? [] : answer) {
          if (event.kind === 'run') commands.push({ op: 'return', frame: event.frame, data: 'new' })
          if (event.kind === 'value') values.set((after = event.call), event.data)
        }
      }
    }
    return {
      begin: (ms: number) => play(ms, FLAKY, ask(2, first)),
      ask: (inputs: string) => play(2_000, { ...ask(++calls, inputs), after, timed: true }),
      /** Resolves with the values of `ask`, or with the job's error. */
      async end() {
        await play(2_000, { op: 'return', after })
        const { state, error } = (await kit.run(kit.jobs.get('worker', id)))!
        if (state !== 'succeeded') return `${state}: ${error?.message}`
        return Array.from({ length: calls - 1 }, (_, i) => values.get(i + 2))
      }
    }
  }
  const warnings = () => events.flatMap(({ at: _, ...event }) => (event.kind === 'job-step-ambiguous' ? [event] : []))
  return { ...kit, retry, warnings }
}

const warningOf = (id: string) => ({ kind: 'job-step-ambiguous', agent: 'worker', id, step: 'ask' })

describe('after a retry, a step that takes an outcome with other inputs', () => {
  it('warns for each job if the earlier attempt had several calls with its name', async () => {
    await using kit = await namesakeMesh()
    for (const id of ['one', 'two']) {
      const attempt = await kit.retry(['a', 'b'], 'x', id)
      await attempt.begin(6_000)
      assert.deepEqual(await attempt.end(), ['a'])
    }
    assert.deepEqual(kit.warnings(), [warningOf('one'), warningOf('two')])
  })

  it('warns once a later call has its name', async () => {
    await using kit = await namesakeMesh()
    const attempt = await kit.retry(['a'], 'x')
    await attempt.begin(6_000)
    assert.deepEqual(kit.warnings(), [])
    await attempt.ask('y')
    assert.deepEqual([await attempt.end(), kit.warnings()], [['a', 'new'], [warningOf('job')]])
  })

  it('warns once in an attempt, and keeps the values of a loop whose inputs hold the time', async () => {
    await using kit = await namesakeMesh()
    const attempt = await kit.retry(['a at 1', 'b at 1'], 'a at 2')
    await attempt.begin(6_000)
    await attempt.ask('b at 2')
    assert.deepEqual([await attempt.end(), kit.warnings()], [['a at 1', 'b at 1'], [warningOf('job')]])
  })

  it('does not warn if no other call has its name', async () => {
    await using kit = await namesakeMesh()
    const attempt = await kit.retry(['a at 1'], 'a at 2')
    await attempt.begin(6_000)
    assert.deepEqual([await attempt.end(), kit.warnings()], [['a at 1'], []])
  })
})

for (const first of ['x', undefined])
  describe(`after a retry, a new step ${first ? 'with' : 'without'} inputs that has the number of a stored one`, () => {
    it('runs if the stored one comes after 4 s', async () => {
      await using kit = await namesakeMesh()
      const attempt = await kit.retry(['a'], first)
      await attempt.begin(4_000)
      await attempt.ask('a')
      assert.deepEqual(await attempt.end(), ['new', 'a'])
      // The only warning is for the timed call beside an open one with its name.
      assert.deepEqual(kit.warnings(), [{ ...warningOf('job'), step: 'ask#2' }])
    })

    it('fails the job if the stored one comes after 6 s', async () => {
      await using kit = await namesakeMesh()
      const attempt = await kit.retry(['a'], first)
      await attempt.begin(6_000)
      await attempt.ask('a')
      assert.match(String(await attempt.end()), /^failed: Step "ask#2" comes in another order/)
    })
  })
