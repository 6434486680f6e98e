import assert from 'node:assert/strict'
import { numberingModel, toolOf } from '../ai/simulated.ts'
import { hang } from '../jobs/replay/kit.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { aiMesh, CURRENT, type Handler, loadRelease, type Release, WAIT } from './ai-kit.ts'

needs('git', 'tar').describe('jobs with units beside workers of 0.4.0 [slow]', function () {
  this.timeout(300_000)
  let released: Release

  before(async () => {
    released = await loadRelease()
  })

  /** A job drafts a text with a tool, and returns it once it is approved. One whose id starts with `plain` has no unit. */
  async function drafting() {
    const mesh = await aiMesh()
    const model = numberingModel()
    const drafts = new Map<string, string>()
    const effects: string[] = []
    const handler: Handler = async (ctx, ask, { id }) => {
      const undo = () => effects.push(`release ${id}`)
      const book = toolOf(() => ctx.step('book', () => effects.push(`book ${id}`), { undo }))
      const draft = id.startsWith('plain')
        ? await ctx.step('draft', () => id)
        : await ask({ model, tools: { book }, prompt: id })
      await ctx.step('show', () => void drafts.set(id, draft))
      await ctx.waitFor('approved')
      return draft
    }
    const waitEvents = () => mesh.eventsOf('jobs-waiting').filter(({ message }) => message.includes('durable()'))
    return Object.assign(mesh, {
      ...{ model, drafts, effects, handler, waitEvents },
      async begin(ids: string[], options = (_id: string) => ({})) {
        for (const id of ids) await mesh.send(id, options(id))
        for (const id of ids) await mesh.parked('approved', id)
      },
      withheld: (id = 'job') => until(`${id} is withheld`, async () => (await mesh.record(id)).missing === 'handler'),
      oldRuns: () => mesh.runs.filter((run) => run.startsWith('old') && !run.includes('plain'))
    })
  }

  it('go only to the newer worker of a pool, also with a key and after a change of leader', async () => {
    await using mesh = await drafting()
    const voter = await mesh.voter(CURRENT)
    const first = await mesh.worker(CURRENT, mesh.handler)
    const ids = numbers(12).map((i) => `job-${i}`)
    await mesh.begin(ids, (id) => (id.length % 2 === 0 ? {} : { key: id }))
    await first.stop()
    await voter.stop()
    await mesh.voter(CURRENT)
    for (const release of [released, released, released, CURRENT]) await mesh.worker(release, mesh.handler)
    for (const id of ids) await mesh.notify('approved', id)
    for (const id of ids) assert.equal(await mesh.result(id), mesh.drafts.get(id))
    assert.deepEqual([mesh.oldRuns(), mesh.model.requests.length, mesh.effects.length], [[], 24, 12])
    for (const id of ids) assert.equal((await mesh.record(id)).attempts, 1)
  })

  it('go to the nearest newer worker while it is idle, and to farther ones while it is busy', async () => {
    await using mesh = await drafting()
    const voter = await mesh.voter(CURRENT, { region: 'eu', zone: 'a' })
    const first = await mesh.worker(CURRENT, async (ctx, ask, { id }) => {
      await ask({ model: mesh.model, prompt: id })
      ctx.term('The job waits for a retry.')
    })
    const ids = numbers(12).map((i) => `job-${i}`)
    for (const id of ids) await mesh.send(id)
    for (const id of ids) await assert.rejects(mesh.result(id))
    await first.stop()
    // The old worker is the nearest, so the router chooses it first.
    const old = await mesh.start(released, { region: 'eu', zone: 'a' })
    await old.agent('worker', { receive: { work: () => assert.fail('The old worker got a job.') } })
    const ran: string[] = []
    let gate = Promise.resolve()
    for (const region of ['us', 'eu', 'us']) {
      const handler: Handler = async (_ctx, ask, { id }) => {
        ran.push(region)
        await gate
        return ask({ model: mesh.model, prompt: id })
      }
      await mesh.worker(CURRENT, handler, { region })
    }
    await until('the pool', () => voter.explain({ data: 0 }, 'worker').runnersUp.length === 3)
    for (const id of ids.slice(3)) {
      await mesh.jobs.retry('worker', id, WAIT)
      await mesh.result(id)
    }
    assert.deepEqual(ran.splice(0), Array(9).fill('eu'))
    const { promise, resolve } = Promise.withResolvers<void>()
    gate = promise
    for (const id of ids.slice(0, 3)) await mesh.jobs.retry('worker', id, WAIT)
    await until('three runs', () => ran.length === 3).finally(resolve)
    assert.deepEqual(ran.toSorted(), ['eu', 'us', 'us'])
  })

  for (const delivery of ['at-least-once', 'exactly-once']) {
    it(`wait with an event while their worker is rolled back, and finish after its upgrade (${delivery})`, async () => {
      await using mesh = await drafting()
      await mesh.voter(CURRENT)
      let worker = await mesh.worker(CURRENT, mesh.handler, { folder: 'worker' })
      await mesh.begin(['job', 'plain'], (key) => ({ delivery, key }))
      await mesh.jobs.limit({ agent: 'worker' }, { concurrency: 1 })
      await worker.stop()
      worker = await mesh.worker(released, mesh.handler, { folder: 'worker' })
      // This worker is new, but cannot take the job.
      await mesh.worker(CURRENT, mesh.handler, { type: 'other' })
      await mesh.notify('approved')
      await until('the event', () => mesh.waitEvents().length > 0)
      await mesh.notify('approved', 'plain')
      assert.equal(await mesh.result('plain'), 'plain')
      assert.ok(mesh.runs.includes('old plain'))
      const { state, missing } = await mesh.record()
      assert.deepEqual([state, missing], ['waiting', 'handler'])
      assert.partialDeepStrictEqual(mesh.waitEvents(), [
        { agent: 'worker', type: 'work', reason: 'no-handler', count: 1 }
      ])
      assert.equal(mesh.waitEvents().length, 1)
      await worker.stop()
      await mesh.worker(CURRENT, mesh.handler, { folder: 'worker' })
      assert.equal(await mesh.result(), 'job: 2')
      assert.deepEqual([mesh.oldRuns(), mesh.effects], [[], ['book job']])
    })
  }

  it('wait for a newer worker if theirs stops in the middle of a call', async () => {
    await using mesh = await drafting()
    await mesh.voter(CURRENT)
    let calls = 0
    const slow = toolOf((_, { abortSignal }) => (calls++ === 0 ? hang(abortSignal) : 'done'))
    const handler: Handler = (_, ask) => ask({ model: mesh.model, tools: { slow }, prompt: 'job' })
    const worker = await mesh.worker(CURRENT, handler)
    await mesh.send()
    await until('the tool runs', () => calls > 0)
    await mesh.worker(released, handler)
    await worker.stop({ timeout: 100 })
    await mesh.withheld()
    await mesh.worker(CURRENT, handler)
    assert.equal(await mesh.result(), 'job: 2')
    assert.deepEqual(mesh.oldRuns(), [])
  })

  it('move on if the busy worker for which they are queued leaves', async () => {
    await using mesh = await drafting()
    await mesh.voter(CURRENT)
    const first = await mesh.worker(CURRENT, mesh.handler)
    const ids = numbers(24).map((i) => `job-${i}`)
    await mesh.begin(ids)
    await first.stop()
    await mesh.worker(released, mesh.handler)
    for (const id of ids) await mesh.notify('approved', id)
    for (const id of ids) await mesh.withheld(id)
    let started = 0
    const busy = await mesh.worker(CURRENT, (ctx) => ++started && hang(ctx.signal))
    await until('its slots are taken', () => started >= 8)
    await mesh.worker(CURRENT, mesh.handler)
    await busy.stop({ timeout: 1_000 })
    for (const id of ids) assert.equal(await mesh.result(id), mesh.drafts.get(id))
    assert.deepEqual(mesh.oldRuns(), [])
  })

  it('are recognised although a leader of 0.4.0 has stored them', async () => {
    await using mesh = await drafting()
    const nodes = [await mesh.worker(CURRENT, mesh.handler), await mesh.voter(released)]
    await mesh.begin(['job'])
    for (const node of nodes) await node.stop()
    await mesh.voter(CURRENT)
    await mesh.worker(released, mesh.handler)
    await mesh.notify('approved')
    await mesh.withheld()
    await mesh.worker(CURRENT, mesh.handler)
    assert.equal(await mesh.result(), 'job: 2')
  })

  it('are undone only by a newer worker', async () => {
    await using mesh = await drafting()
    await mesh.voter(CURRENT)
    const worker = await mesh.worker(CURRENT, mesh.handler)
    await mesh.begin(['job'])
    await worker.stop()
    await mesh.worker(released, mesh.handler)
    await mesh.jobs.cancel('worker', 'job', WAIT)
    await until('the event', () => mesh.waitEvents().length > 0)
    await mesh.worker(CURRENT, mesh.handler)
    await assert.rejects(mesh.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual([mesh.oldRuns(), mesh.effects], [[], ['book job', 'release job']])
  })

  it('expire after a rollback of all workers, and start afresh with discardSteps', async () => {
    await using mesh = await drafting()
    await mesh.voter(CURRENT)
    const handler: Handler = async (ctx, ask) => {
      const draft = await ask({ model: mesh.model, prompt: 'job' })
      await ctx.waitFor('approved')
      return draft
    }
    const worker = await mesh.worker(CURRENT, handler)
    await mesh.begin(['job'], () => ({ ttl: 10_000 }))
    await worker.stop()
    await mesh.worker(released, handler)
    await mesh.notify('approved')
    await assert.rejects(mesh.result(), { code: 'ERR_TTL' })
    assert.deepEqual(mesh.oldRuns(), [])
    await mesh.jobs.retry('worker', 'job', { discardSteps: true, ...WAIT })
    await mesh.notify('approved')
    assert.equal(await mesh.result(), 'job: 2')
  })
})
