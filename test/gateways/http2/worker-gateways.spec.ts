import assert from 'node:assert/strict'
import { formatCursor } from '../../../protocols/http2/commands.ts'
import { collect, progressOf } from '../../jobs/kit.ts'
import { LATENCY_MS, workerMesh } from './worker-mesh.ts'

describe('a gateway that takes over a job', () => {
  it("stores the progress of parallel steps in the worker's order", async () => {
    await using kit = await workerMesh('a', 'b')
    await kit.submit()
    const { send } = await kit.begin('a')
    await send('a', { op: 'step', call: 1, name: 'left' }, { op: 'step', call: 2, name: 'right' })
    kit.crash('a')
    const parts = ['1.0', '2.0', '0', '2.0', '1.0'].map((frame, data) => ({ op: 'progress', frame, data }))
    await send('b', ...parts, { op: 'return', frame: '1.0' })
    await send('b', { op: 'return', frame: '2.0' })
    assert.equal(await send('b', { op: 'return', after: 2 }), 204)
    assert.deepEqual(progressOf(await kit.run(collect(kit.jobs.watch('worker', 'job')))), [0, 1, 2, 3, 4])
  })

  // The sleep ends in one of the takeover's round trips, so both runs have an entry for the same place in the journal.
  for (const trip of [1, 2, 3]) {
    it(`loses no step if a sleep of its own former run ends in round trip ${trip} [slow]`, async () => {
      await using kit = await workerMesh('a')
      await kit.submit()
      const { send, state } = await kit.begin('a')
      const dueAt = kit.world.time.now + 5_000
      await send('a', { op: 'sleep', call: 1, name: 'nap', ms: 5_000 }, { op: 'step', call: 2, name: 'pay' })
      await send('a')
      await kit.world.time.advance(dueAt - kit.world.time.now - (2 * trip - 1) * LATENCY_MS)
      // The worker comes back from another gateway.
      state.cursor = formatCursor({ channel: 'other', events: 0, parts: 0, steps: 0 })
      await send('a', { op: 'return', frame: '2.0', data: 'paid' }, { op: 'drop', call: 1 })
      await send('a')
      const { steps } = (await kit.run(kit.jobs.get('worker', 'job', { steps: true })))!
      assert.partialDeepStrictEqual(steps, [{ name: 'pay', value: 'paid' }])
    })
  }
})

describe('a gateway that drains while the value of an outer step is being saved', () => {
  it('keeps the job until a nested step that is still running is stored', async () => {
    await using kit = await workerMesh('a', 'b')
    await kit.submit()
    const { send, push } = await kit.begin('a')
    await send('a', { op: 'step', call: 1, name: 'outer' })
    await send('a', { op: 'step', call: 2, name: 'loser', frame: '1.0' })
    await send('b')
    kit.leave('a')
    await kit.world.time.advance(1_000)
    push('a', { op: 'return', frame: '1.0' })
    await send('b', { op: 'return', frame: '2.0', data: 'paid' })
    await kit.world.time.advance(1_000)
    const { steps } = (await kit.run(kit.jobs.get('worker', 'job', { steps: true })))!
    assert.partialDeepStrictEqual(steps, [{ name: 'outer/loser', value: 'paid' }])
  })
})

describe('a nested step that fails just as its handler does', () => {
  it('keeps the delay of its own retry', async () => {
    await using kit = await workerMesh('a')
    const outer = { op: 'step', call: 1, name: 'outer' }
    const loser = { op: 'step', call: 2, name: 'loser', frame: '1.0', retries: 1 }
    const error = { message: 'busy', status: 429, retryAfter: 20_000 }
    const runsLoser = (events) => Array.isArray(events) && events.some(({ kind, call }) => kind === 'run' && call === 2)
    await kit.submit()
    const first = await kit.begin('a')
    await first.send('a', outer)
    await first.send('a', loser)
    await first.send('a', { op: 'throw', frame: '1.0', error: { message: 'bad' } })
    await first.send('a', { op: 'throw', frame: '2.0', error }, { op: 'throw', after: 1, causes: [1] })
    const { send } = await kit.begin('a')
    await send('a', outer)
    const failedAt = kit.world.time.now
    let events = await send('a', loser)
    for (let i = 0; i < 10 && !runsLoser(events); i++) events = await send('a')
    assert.ok(runsLoser(events))
    assert.ok(kit.world.time.now - failedAt > 15_000, `It ran after ${kit.world.time.now - failedAt} ms.`)
  })
})

describe('a gateway that is joining the mesh', () => {
  it('leaves a job to its live holder, which stores a step that has outlived its outer one', async () => {
    await using kit = await workerMesh('a')
    await kit.submit()
    const { send } = await kit.begin('a')
    await send('a', { op: 'step', call: 1, name: 'outer' })
    await send('a', { op: 'step', call: 2, name: 'loser', frame: '1.0' })
    await send('a', { op: 'return', frame: '1.0' })
    await kit.start('b')
    await send('b', { op: 'return', frame: '2.0', data: 'paid' })
    await kit.world.time.advance(1_000)
    const { steps } = (await kit.run(kit.jobs.get('worker', 'job', { steps: true })))!
    assert.partialDeepStrictEqual(steps, [{ name: 'outer/loser', value: 'paid' }])
  })
})

describe('the rotation of pulls between gateways', () => {
  it('leaves a pull that has just arrived to the next rotation', async () => {
    await using kit = await workerMesh('a', 'b')
    const { time } = kit.world
    const heldMs = async () => {
      const start = time.now
      assert.equal((await kit.pull('a')).status, 204)
      return Math.round(time.now - start)
    }
    await kit.pull('b')
    const period = await heldMs()
    await time.advance(period - 10)
    assert.equal(await heldMs(), period + 10)
  })
})

describe('a gateway that does not know the holder of an undo', () => {
  it('answers 503 while it joins the mesh, so the worker can finish the undo', async () => {
    await using kit = await workerMesh('a')
    const book = { op: 'step', call: 1, name: 'book', undo: true }
    await kit.submit()
    const attempt = await kit.begin('a')
    await attempt.send('a', book)
    await attempt.send('a', { op: 'return', frame: '1.0' })
    await attempt.send('a', { op: 'throw', after: 1, error: { message: 'sold out' }, final: true })
    const { send } = await kit.begin('a')
    assert.partialDeepStrictEqual(await send('a', book), [{ kind: 'value', call: 1 }])
    assert.partialDeepStrictEqual(await send('a'), [{ kind: 'undo', frame: '1.undo' }])
    await kit.start('b')
    assert.equal(await send('b', { op: 'return', frame: '1.undo' }), 503)
    await kit.world.time.advance(1_000)
    await send('b')
    await assert.rejects(kit.run(kit.jobs.result('worker', 'job')), /sold out/)
    assert.partialDeepStrictEqual(await kit.run(kit.jobs.get('worker', 'job')), { undo: { state: 'succeeded' } })
  })
})

describe("a worker's timer that beats a stored value, because a request is slow", () => {
  for (const [how, end, causes] of [
    ['succeeded', { op: 'return' }, []],
    ['not ended', undefined, []],
    ['failed', { op: 'throw', error: { message: 'busy' } }, [2]]
  ] as const)
    it(`leads to another replay, and to no new step, if the next step had ${how}`, async () => {
      await using kit = await workerMesh('a')
      const large = { op: 'step', call: 1, name: 'large' }
      const small = { op: 'step', call: 2, name: 'small', timed: true }
      const runsSmall = (events) => Array.isArray(events) && events.some(({ frame }) => frame === '2.0')
      await kit.submit()
      const first = await kit.begin('a')
      await first.send('a', large)
      await first.send('a', { op: 'return', frame: '1.0' })
      await first.send('a', { op: 'step', call: 2, name: 'publish', after: 1 })
      if (end === undefined) await kit.world.time.advance(31_000)
      else {
        await first.send('a', { ...end, frame: '2.0' })
        await first.send('a', { op: 'throw', after: 2, error: { message: 'later' }, causes })
      }

      const replay = async () => {
        const { send } = await kit.begin('a')
        const early = await send('a', large, small)
        await kit.world.time.advance(6_000)
        return [early, await send('a')].some(runsSmall)
      }
      assert.deepEqual([await replay(), await replay()], [false, false])
      // The same calls again may be those of changed code.
      assert.equal(await replay(), true)
    })

  const reactions = {
    'a return': { op: 'return', data: 'gave up' },
    'term()': { op: 'term' },
    'a stored call': { op: 'sleep', call: 2, name: 'nap', ms: 0, timed: true }
  }
  for (const [reaction, gaveUp] of Object.entries(reactions))
    for (const slow of ['request', 'response'])
      it(`decides no result by ${reaction} during the ${slow}`, async () => {
        await using kit = await workerMesh('a')
        const large = { op: 'step', call: 1, name: 'large' }

        await kit.submit()
        const first = await kit.begin('a')
        await first.send('a', large)
        await first.send('a', { op: 'return', frame: '1.0' })
        await first.send('a', { op: 'sleep', call: 2, name: 'nap', ms: 0, after: 1 })
        await first.send('a', { op: 'postpone', after: 1, ms: 0 })

        const second = await kit.begin('a')
        for (const batch of slow === 'request' ? [[large, gaveUp]] : [[large], [gaveUp]])
          await second.send('a', ...batch)

        await second.send('a')

        const third = await kit.begin('a')
        await third.send('a', large)
        await third.send('a', { op: 'return', after: 1, data: 'large' })
        assert.equal(await kit.run(kit.jobs.result('worker', 'job')), 'large')
      })
})
