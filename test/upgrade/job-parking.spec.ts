import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { hang } from '../jobs/replay/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }

needs('git', 'tar').describe('parked jobs beside nodes of 0.4.0 [slow]', function () {
  this.timeout(300_000)
  let released: Pick<typeof current, 'createNode'>

  before(async () => {
    released = await importRelease(releaseRoot(RELEASE_0_4))
  })

  /** The client runs 0.4.0. */
  async function mixedMesh() {
    const cleanup = new AsyncDisposableStack()
    const root = cleanup.use(await temporaryFolder())
    const client = cleanup.use(await released.createNode(LOCAL))
    const front = await client.agent('front')
    const start = async (release, options = {}): Promise<current.Node> =>
      cleanup.use(await release.createNode({ ...LOCAL, bootstrap: client.multiaddrs, ...options }))
    const record = async (id = 'job') => (await client.jobs.get('worker', id, WAIT))!
    return {
      jobs: client.jobs,
      record,
      voter: (release) => start(release, { controlPlane: { expect: 1 }, dataDir: root.path }),
      async worker(release, receive: current.Receiver) {
        const node = await start(release)
        await node.agent('worker', { receive: [receive, { concurrency: 8 }] })
        return node
      },
      send: (id = 'job', options = {}) =>
        front.send('worker', null, { durable: 'replicated', id, ...WAIT, ...options }),
      parked: (id = 'job') => until('the job waits', async () => (await record(id)).state === 'scheduled'),
      result: (id = 'job') => client.jobs.result('worker', id, WAIT),
      [Symbol.asyncDispose]: () => cleanup.disposeAsync()
    }
  }

  for (const change of ['upgrade', 'rollback']) {
    it(`finish after the ${change} of all nodes, also if they were half undone`, async () => {
      const [before, after] = change === 'upgrade' ? [released, current] : [current, released]
      await using mesh = await mixedMesh()
      const effects: string[] = []
      let isDown = true
      const receive: current.Receiver = async ({ id }, ctx) => {
        for (const item of ['seat', 'room']) {
          const undo = () => {
            if (isDown && item === 'seat') throw Object.assign(new Error('The airline is down.'), { status: 503 })
            effects.push(`${id} -${item}`)
          }
          await ctx.step(item, () => effects.push(`${id} +${item}`), { undo })
        }
        await Promise.race([ctx.waitFor('go'), ctx.sleep('nap', id === 'sleeping' ? 10_000 : 900_000)])
        return id
      }
      const ids = ['waiting', 'sleeping', 'undone']
      const nodes = [await mesh.worker(before, receive), await mesh.voter(before)]
      for (const id of ids) await mesh.send(id)
      for (const id of ids) await mesh.parked(id)
      await mesh.jobs.cancel('worker', 'undone', WAIT)
      await mesh.parked('undone')
      assert.deepEqual(effects.slice(6), ['undone -room'])
      for (const node of nodes) await node.stop()
      isDown = false
      await mesh.voter(after)
      await mesh.worker(after, receive)
      await mesh.jobs.notify('worker', 'waiting', 'go', null, WAIT)
      for (const id of ids.slice(0, 2)) assert.equal(await mesh.result(id), id)
      await assert.rejects(mesh.result('undone'), { code: 'ERR_ABORTED' })
      assert.deepEqual(effects.slice(6), ['undone -room', 'undone -seat'])
    })
  }

  for (const names of [32, 40]) {
    it(`show ${names} of 40 waits under ${names === 32 ? 'an old' : 'a new'} leader, and finish`, async () => {
      await using mesh = await mixedMesh()
      await mesh.voter(names === 32 ? released : current)
      await mesh.worker(current, (_, ctx) => Promise.all(numbers(40).map((i) => ctx.waitFor(`vote ${i}`))))
      await mesh.send()
      await mesh.parked()
      assert.equal((await mesh.record()).waitingFor!.notifications.length, names)
      for (const i of numbers(40)) await mesh.jobs.notify('worker', 'job', `vote ${i}`)
      await mesh.result()
    })
  }

  it('are woken by an update that an old voter applies too', async () => {
    await using mesh = await mixedMesh()
    const voter = await mesh.voter(current)
    const connected = Promise.withResolvers<void>()
    await mesh.worker(current, (_, ctx) => {
      const asked = connected.promise.then(() => ctx.step('ask', () => 'asked'))
      return Promise.all([ctx.waitFor('go'), asked])
    })
    const steps = async () =>
      (await mesh.jobs.get('worker', 'job', { steps: true, ...WAIT }))!.steps!.map(({ name }) => name)
    await mesh.send()
    await mesh.parked()
    connected.resolve()
    await until('the step is stored', async () => (await steps()).includes('ask'))
    await voter.stop()
    await mesh.voter(released)
    assert.deepEqual(await steps(), ['ask'])
    await mesh.jobs.notify('worker', 'job', 'go', null, WAIT)
    await mesh.result()
  })

  it('reach an old worker only after their retry delay', async () => {
    await using mesh = await mixedMesh()
    await mesh.voter(current)
    const calls: number[] = []
    const ask = async () => {
      if (calls.push(Date.now()) > 1) return
      await sleep(500)
      throw Object.assign(new Error('Slow down.'), { status: 429, headers: { 'retry-after': '8' } })
    }
    const receive: current.Receiver = (_, ctx) => Promise.race([ctx.step('ask', ask), ctx.waitFor('stop')])
    const worker = await mesh.worker(current, receive)
    await mesh.send()
    await mesh.parked()
    assert.deepEqual((await mesh.record()).waitingFor!.notifications, ['stop'])
    await worker.stop()
    await mesh.worker(released, receive)
    await mesh.jobs.notify('worker', 'job', 'other')
    await mesh.result()
    assert.ok(calls[1]! - calls[0]! >= 8_000)
  })

  for (const old of ['worker', 'leader']) {
    it(`pass a key on beside an old ${old}, which knows no aborted steps`, async () => {
      await using mesh = await mixedMesh()
      await mesh.voter(old === 'leader' ? released : current)
      const [started, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
      await mesh.worker(old === 'worker' ? released : current, ({ id }, ctx) =>
        Promise.race([
          hang(ctx.signal),
          ctx.step('write', () => {
            started.resolve()
            return id === 'first' ? ended.promise : id
          })
        ])
      )
      await mesh.send('first', { key: 'k' })
      await started.promise
      await mesh.send('job', { key: 'k', onKey: 'restart' })
      assert.equal(await mesh.result(), 'job')
      ended.resolve()
    })
  }
})
