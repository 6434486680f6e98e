import assert from 'node:assert/strict'
import { LATENCY_MS, workerMesh } from './worker-mesh.ts'

const ENDS = {
  returns: { op: 'return', frame: '1.0', data: 'answer' },
  'returns a large value': { op: 'return', frame: '1.0', data: 'x'.repeat(300_000) },
  fails: { op: 'throw', frame: '1.0', error: { message: 'bad' } }
}
/** When a fault comes, in one-way trips since the gateway has learned of the call's end. */
const TRIPS = [0, 0.5, 1.5, 2.5, 3.5]

/** The worker's step is running at gateway `a`, and has reported 1,200 tokens. */
async function reportedCall(uses) {
  const kit = await workerMesh('a', 'b')
  await kit.run(kit.jobs.limit({ resource: 'tokens' }, { rate: 100_000, per: 3_600_000 }))
  await kit.submit()
  const attempt = await kit.begin('a')
  await attempt.send('a', { op: 'step', call: 1, name: 'ask', uses })
  await attempt.send('a', { op: 'used', frame: '1.0', amounts: { tokens: 1_200 } })
  const advance = (ms) => kit.world.time.advance(ms)
  const links = (change) => ['voter', 'b'].map((other) => kit.world[change]('a', other))
  async function untilOutcome(gateway) {
    for (let i = 0; i < 20; i++) {
      const events = await attempt.send(gateway)
      if (Array.isArray(events) && events.some(({ call }) => call === 1)) return
      await advance(500)
    }
  }
  let { jobs } = kit
  async function restartLeader() {
    kit.crash('voter')
    jobs = (await kit.start('voter', { controlPlane: { expect: 1 } })).jobs
  }
  /** The job's state and usage, and the use of the limit. */
  async function counted() {
    await advance(20_000)
    const [job, [limit]] = await kit.run(Promise.all([jobs.get('worker', 'job'), jobs.limits()]))
    return [job.state, job.usage?.tokens, limit.used].join(' ')
  }
  return {
    ...kit,
    ...attempt,
    advance,
    untilOutcome,
    counted,
    restartLeader,
    cancel: () => kit.run(jobs.cancel('worker', 'job')),
    cut: () => links('cut'),
    heal: () => links('heal')
  }
}

for (const uses of [{ tokens: 4_000 }, undefined])
  describe(`a call of an HTTP worker ${uses ? 'with' : 'without'} an estimate counts its report once`, () => {
    for (const [how, end] of Object.entries(ENDS)) {
      for (const fault of ['crash', 'cut', 'leave'])
        it(`if it ${how} while its job moves to another gateway: ${fault} [slow]`, async () => {
          for (const trips of TRIPS) {
            await using call = await reportedCall(uses)
            call.push('a', end)
            await call.advance(trips * LATENCY_MS)
            call[fault]('a')
            await call.untilOutcome('b')
            await call.send('b', { op: 'return', after: 1 })
            if (fault === 'cut') call.heal()
            assert.equal(await call.counted(), 'succeeded 1200 1200', `${trips} trips`)
          }
        })

      it(`if it ${how} while its job is cancelled [slow]`, async () => {
        for (const trips of [-5, -0.5, 0, 0.5, 0.9, 1, 1.5, 2.5]) {
          await using call = await reportedCall(uses)
          const cancel = () => void call.jobs.cancel('worker', 'job')
          if (trips < 0) cancel()
          await call.advance(Math.max(0, -trips) * LATENCY_MS)
          call.push('a', end)
          await call.advance(Math.max(0, trips) * LATENCY_MS)
          if (trips >= 0) cancel()
          assert.equal(await call.counted(), 'cancelled 1200 1200', `${trips} trips`)
        }
      })
    }

    it('if its worker dies [slow]', async () => {
      await using call = await reportedCall(uses)
      await call.advance(31_000)
      assert.match(await call.counted(), / 1200 1200$/)
    })

    for (const hasNewLeader of [false, true])
      for (const end of ['succeeded', 'cancelled'])
        for (const returns of ['before', 'after'])
          it(`if a gateway that was cut off returns ${returns} the job has ${end}${hasNewLeader ? ', to a new leader' : ''} [slow]`, async () => {
            await using call = await reportedCall(uses)
            const work = async (times) => {
              for (let i = 0; i < times; i++) {
                await call.send('b', { op: 'working', frame: '1.0' })
                await call.advance(5_000)
              }
            }
            call.cut()
            await work(2)
            if (hasNewLeader) await call.restartLeader()
            // The former gateway gives the worker up meanwhile.
            await work(6)
            if (returns === 'before') call.heal()
            await work(4)
            if (end === 'cancelled') await call.cancel()
            else {
              call.push('b', ENDS.returns)
              await call.untilOutcome('b')
              await call.send('b', { op: 'return', after: 1 })
            }
            call.heal()
            await call.advance(20_000)
            assert.equal(await call.counted(), `${end} 1200 1200`)
          })
  })
