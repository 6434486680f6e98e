import assert from 'node:assert/strict'
import { join } from 'node:path'
import { RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

type Release = Pick<typeof current, 'createNode'>

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }
const JOB = { durable: 'replicated', maxRetries: 0, ...WAIT } as const

const RESULT = ['plan', 'page 1', 'page 2 failed with 404', 'page 3', 'no translation', 'fallback', 'review', 'publish']
/** The calls of one job, except that of the step that throws. */
const ONCE = { plan: 1, 'page 1': 1, 'page 3': 1, translate: 1, fallback: 1, review: 1, publish: 1 }

/** A client of the release hosts the children. Each job waits for the child `review` until `approve` is called. */
async function cluster(released: Release, voters: readonly Release[]) {
  await using cleanup = new AsyncDisposableStack()
  const root = cleanup.use(await temporaryFolder())
  const client = cleanup.use(await released.createNode(LOCAL))
  /** The voters by number, and the workers by agent. */
  const nodes = new Map<number | string, current.Node>()
  // The workers stop first, because they report to the voters.
  cleanup.defer(async () => {
    for (const node of [...nodes.values()].reverse()) await node.stop()
  })
  const approval = Promise.withResolvers<void>()
  cleanup.defer(approval.resolve)

  const calls: Record<string, Record<string, number>> = {}
  const call = (job: string, name: string): string => {
    const counts = (calls[job] ??= {})
    counts[name] = (counts[name] ?? 0) + 1
    return name
  }
  /** How many runs of each job have reached the review. */
  const waits = new Map<string, number>()
  const read = (job: string, page: number): string => {
    const text = call(job, `page ${page}`)
    if (page === 2) throw Object.assign(new Error('The page is gone.'), { status: 404 })
    return text
  }
  const write: current.Receiver = async ({ id }, ctx) => {
    const parts: unknown[] = [await ctx.step('plan', () => call(id, 'plan'))]
    for (const page of [1, 2, 3]) {
      try {
        parts.push(await ctx.step('read', () => read(id, page)))
      } catch (error) {
        parts.push(`page ${page} failed with ${(error as { status: number }).status}`)
      }
    }
    try {
      parts.push(await ctx.child('translate', 'translator', id, { maxRetries: 0 }))
    } catch {
      parts.push('no translation', await ctx.step('fallback', () => call(id, 'fallback')))
    }
    waits.set(id, (waits.get(id) ?? 0) + 1)
    parts.push(await ctx.child('review', 'reviewer', id))
    return [...parts, await ctx.step('publish', () => call(id, 'publish'))]
  }
  const translate: current.Receiver = ({ data }) => {
    throw new Error(`Cannot ${call(String(data), 'translate')}.`)
  }
  const review: current.Receiver = async ({ data }) => {
    const text = call(String(data), 'review')
    await approval.promise
    return text
  }
  await client.agent('translator', { receive: translate })
  const front = await client.agent('reviewer')
  front.receive(review, { concurrency: 8 })

  const replace = async (key: number | string, release: Release, options = {}): Promise<current.Node> => {
    await nodes.get(key)?.stop()
    const node = await release.createNode({ ...LOCAL, bootstrap: client.multiaddrs, ...options })
    nodes.set(key, node)
    return node
  }
  const startVoter = (i: number, release: Release): Promise<current.Node> =>
    replace(i, release, { controlPlane: { expect: voters.length }, dataDir: join(root.path, String(i)) })
  const appliedOf = (i: number): number => {
    const { groups } = nodes.get(i)!.controlPlane()
    return groups.find(({ group }) => group === 'jobs')?.applied ?? 0
  }
  const inStep = (): Promise<void> =>
    until('the voters agree', () => voters.every((_, i) => appliedOf(i) > 0 && appliedOf(i) === appliedOf(0)), 60_000)
  await Promise.all(voters.map((release, i) => startVoter(i, release)))

  const owned = cleanup.move()
  return {
    client,
    calls,
    inStep,
    approve: approval.resolve,
    submit: (agent: string) => front.send(agent, null, { ...JOB, id: agent }),
    async restartVoter(i: number, release: Release): Promise<void> {
      await startVoter(i, release)
      await inStep()
    },
    /** Replaces the agent's worker. Resolves once the job with the agent's name waits for its review there. */
    async deploy(agent: string, release: Release): Promise<current.Node> {
      const before = waits.get(agent) ?? 0
      const node = await replace(agent, release)
      await node.agent(agent, { receive: write })
      await until('the job waits', () => (waits.get(agent) ?? 0) > before && calls[agent]!['review'] === 1, 60_000)
      return node
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync()
  }
}

needs('git', 'tar').describe('the errors of steps during an upgrade from 0.3.0 [slow]', function () {
  this.timeout(300_000)
  let released: Release

  before(async () => {
    released = await importRelease(releaseRoot(RELEASE_0_3))
  })

  it('do not keep this version from finishing the jobs of 0.3.0, whether workers or voters go first', async () => {
    await using kit = await cluster(released, [released, released, released])
    const agents = ['early', 'late']
    for (const agent of agents) await kit.submit(agent)
    await Promise.all(agents.map((agent) => kit.deploy(agent, released)))

    await kit.deploy('early', current)
    for (const i of [0, 1, 2]) await kit.restartVoter(i, current)
    await kit.deploy('late', current)
    await Promise.all(agents.map((agent) => kit.deploy(agent, current)))

    kit.approve()
    for (const agent of agents) assert.deepEqual(await kit.client.jobs.result(agent, agent, WAIT), RESULT)
    // The step that throws runs on each worker until one has stored its error.
    assert.deepEqual(kit.calls, { early: { ...ONCE, 'page 2': 3 }, late: { ...ONCE, 'page 2': 2 } })
  })

  it('are hidden from a worker of 0.3.0, which gets the stored values, and do not disturb its clients', async () => {
    await using kit = await cluster(released, [current])
    const { jobs } = kit.client
    await kit.submit('writer')
    const updates = Array.fromAsync(jobs.watch('writer', 'writer'))
    updates.catch(() => {})
    await kit.deploy('writer', current)
    await kit.deploy('writer', current)
    assert.equal(kit.calls['writer']!['page 2'], 1)
    const { steps = [] } = (await jobs.get('writer', 'writer', { ...WAIT, steps: true }))!
    assert.deepEqual(
      steps.map(({ name }) => name),
      ['plan', 'read', 'read#3', 'fallback']
    )

    await kit.deploy('writer', released)
    kit.approve()
    assert.deepEqual(await jobs.result('writer', 'writer', WAIT), RESULT)
    assert.deepEqual(kit.calls['writer'], { ...ONCE, 'page 2': 2 })
    assert.partialDeepStrictEqual((await updates).at(-1), { job: { state: 'succeeded', result: RESULT } })
  })

  it('are not stored while a voter runs 0.3.0, so the other voters can still be rolled back', async () => {
    await using kit = await cluster(released, [current, current, released])
    await kit.submit('writer')
    // One of the upgraded voters takes the lead.
    await kit.restartVoter(2, released)
    await kit.deploy('writer', current)
    await kit.deploy('writer', current)
    kit.approve()
    assert.deepEqual(await kit.client.jobs.result('writer', 'writer', WAIT), RESULT)
    assert.deepEqual(kit.calls['writer'], { ...ONCE, 'page 2': 2 })

    await kit.inStep()
    for (const i of [0, 1]) await kit.restartVoter(i, released)
    assert.deepEqual(await kit.client.jobs.result('writer', 'writer', WAIT), RESULT)
  })
})
