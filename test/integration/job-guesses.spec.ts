import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { mockProvider } from '../ai/provider.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { hostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'

const SCRIPT = new URL('./job-guesses-script.ts', import.meta.url)

async function cluster() {
  const stack = new AsyncDisposableStack()
  const folder = stack.use(await temporaryFolder())
  const voter = stack.use(await createNode({ dataDir: folder.path, controlPlane: { expect: 1 }, logger: false }))
  const front = await voter.agent('front')
  const options = { bootstrap: voter.multiaddrs.map(String), logger: false } as const
  const record = async (id = 'job') => (await voter.jobs.get('worker', id))!
  return {
    record,
    worker: async () => stack.use(await hostProcess<typeof import('./job-guesses-script.ts')>(SCRIPT, options)),
    submit: (id = 'job') => front.send('worker', id, { durable: 'replicated', type: 'work', id, timeout: 60_000 }),
    parked: (id = 'job') => until('the job to park', async () => (await record(id)).state === 'scheduled'),
    notify: (name: string, id = 'job') => voter.jobs.notify('worker', id, name, name),
    result: (id = 'job') => voter.jobs.result('worker', id, { timeout: 60_000 }),
    [Symbol.asyncDispose]: () => stack.disposeAsync()
  }
}

describe('a job with plain code beside its waits, in real processes [slow]', () => {
  it('returns the approved draft after a SIGKILL and a slower replay', async () => {
    await using kit = await cluster()
    await using provider = await mockProvider(({ number, body }) =>
      number === 1 ? { status: 429 } : { tokens: [JSON.parse(body).model] }
    )
    const models = () => provider.requests.map(({ body }) => JSON.parse(body).model)
    const [first, second] = await Promise.all([kit.worker(), kit.worker()])
    await first.call('editor', provider.url, 1_500)
    await kit.submit()
    await until('the mail', () => models().includes('mail'))
    await kit.parked()
    await first.kill()
    for (const name of ['hint', 'approve']) await kit.notify(name)
    await second.call('editor', provider.url, 4_000)
    assert.deepEqual(await kit.result(), { draft: 'small', answer: 'approve', hints: [undefined, 'hint'] })
    assert.deepEqual(models(), ['large', 'small', 'mail'])
  })

  for (const alteration of ['stackTraceLimit is 0', 'prepareStackTrace is replaced', 'Promise is replaced'] as const) {
    it(`goes on after a race of waits if ${alteration}`, async () => {
      await using kit = await cluster()
      const isForeign = alteration === 'Promise is replaced'
      const worker = await kit.worker()
      await worker.call('racer', alteration)
      for (const id of ['ctx', 'Promise']) {
        const isOpaque = isForeign && id === 'Promise'
        await kit.submit(id)
        if (!isOpaque) await kit.parked(id)
        for (const name of ['approve', 'reject']) await kit.notify(name, id)
        const [winner, next] = await kit.result(id)
        assert.equal(winner, 'approve')
        // The warning says that the loser of such a race may take a notification.
        if (!isOpaque) assert.equal(next, 'reject')
      }
      assert.deepEqual(await worker.call('parkingWarnings'), isForeign ? ['foreign-promises'] : [])
    })
  }

  for (const hasSibling of [false, true]) {
    it(`finishes although a replayed error comes before its catch, ${hasSibling ? 'beside' : 'before'} a wait`, async () => {
      await using kit = await cluster()
      const start = async () => {
        const started = await kit.worker()
        await started.call('lateCatcher', hasSibling).catch((error) => assert.ok(started.exited, error))
        return started
      }
      let [worker, crashes] = [await start(), 0]
      await kit.submit()
      await kit.parked()
      await worker.call('stop')
      await kit.notify('approve')
      worker = await start()
      await until(
        'the job to end',
        async () => {
          if (worker.exited) [worker, crashes] = [await start(), crashes + 1]
          return ['succeeded', 'failed'].includes((await kit.record()).state)
        },
        120_000
      )
      assert.equal(await kit.result(), 'small')
      assert.ok(crashes <= 1, `${crashes} workers crashed`)
    })
  }
})
