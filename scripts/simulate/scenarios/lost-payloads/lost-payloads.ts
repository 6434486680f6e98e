import { Violation } from '../../violation.ts'
import type { Scenario } from '../types.ts'
import { CLIENT, Cluster, must, READERS, type Reading, VOTERS } from './cluster.ts'

/** Beyond this size, the leader proposes each command without waiting for the earlier ones. */
const LARGE_BYTES = 132_000
/** A client has one call open at a time, so each uncommitted command needs its own. */
const WRITERS = [5, 6, 7, 8]

/** Payloads are missing on some voters or on all, or differ between two histories of a group. */
export const lostPayloads: Scenario = {
  name: 'lost-payloads',
  async play(sim) {
    const cluster = new Cluster(sim, { group: 'jobs', hasDisk: (host) => host < CLIENT })
    try {
      for (const host of [...VOTERS, CLIENT]) await cluster.start(host)
      await cluster.healthy(VOTERS)
      await sim.chance.pick([losePages, losePages, losePages, recoverEarly, recoverOtherHistory])(cluster)
      await cluster.stop()
    } catch (error) {
      if (error instanceof Violation) sim.violation = error
      throw error
    } finally {
      const { time, trace } = cluster.world
      const messages = cluster.sent.size + cluster.published.length
      sim.include({ messages, faults: VOTERS.length, elapsed: time.now, trace: trace.lines })
    }
  }
}

/** Stores finished jobs of the agent `early`, waiting jobs of `late`, and publications. Both groups take snapshots. */
async function load(cluster: Cluster): Promise<void> {
  const { chance } = cluster
  await cluster.work('early')
  for (let i = 0; i < 10; i++) {
    const key = chance.pick([undefined, 'a', 'b'])
    const job = cluster.submit(i < 3 ? 'early' : 'late', 900, { key, delay: chance.pick([0, 0, 3_000]) })
    await cluster.call(Promise.all([job, cluster.publish(900)]))
  }
  await cluster.wait(500)
}

/** One voter stays away for a while. It has some of the pages that the others lack, and returns or is replaced. */
async function losePages(cluster: Cluster): Promise<void> {
  const { chance } = cluster
  await load(cluster)
  const [away, ...present] = chance.shuffled(VOTERS) as [number, number, number]
  await cluster.crash(...VOTERS)
  const pages = await cluster.pagesOf(away)
  const lacking = [...pages.keys()].filter(() => chance.happens(0.4))
  const everywhere = lacking.filter(() => chance.happens(0.6))
  await cluster.deletePages(away, everywhere)
  for (const host of present) await cluster.deletePages(host, lacking)
  for (const host of present) await cluster.start(host)
  await cluster.work('late')
  const readings = Object.values(READERS).map((options) => cluster.read(options))
  await cluster.wait(chance.between(2_500, 5_000))
  const listed = await cluster.list()
  const failed = listed.filter(({ state }) => state === 'failed')
  must(listed.length === cluster.sent.size, 'list() shows every job', { listed: listed.length })
  must(failed.length + readings.flatMap(({ gaps }) => gaps).length === 0, 'nothing is lost while a voter is away')
  const cancelled = chance.pick(listed)
  const changed = await cluster.call(cluster.node.jobs.cancel(cancelled.agent, cancelled.id, { timeout: 60_000 }))
  must(changed || !cancelled.id.startsWith('unreadable') || cancelled.state === 'succeeded', 'cancel() works')
  const returns = chance.happens(0.7)
  await cluster.start(returns ? away : 3)
  if (returns) await cluster.healthy(VOTERS)
  else await cluster.setVoters(present[0], [...present, 3])
  const mayBeLost = new Set((returns ? everywhere : lacking).flatMap((key) => pages.get(key)!))
  await audit(cluster, readings, (item) => mayBeLost.has(item))
}

/** A voter with a new disk becomes the survivor before it has copied the pages. */
async function recoverEarly(cluster: Cluster): Promise<void> {
  const { chance } = cluster
  await load(cluster)
  const survivor = chance.pick(VOTERS)
  await cluster.crash(survivor)
  await cluster.files(survivor).erase()
  await cluster.start(survivor)
  await cluster.until('a new disk gets snapshots', async () => {
    const groups = cluster.groupsOf(survivor)
    return groups.length === 3 && groups.every(({ applied }) => applied > 0)
  })
  await cluster.crash(...VOTERS)
  await cluster.recover(survivor)
  await cluster.start(survivor)
  await cluster.healthy([survivor])
  await cluster.work('late')
  const readings = Object.values(READERS).map((options) => cluster.read(options))
  await audit(cluster, readings, () => true, true)
}

/**
 * A leader that is cut off fills log indexes that the others fill differently. It becomes the survivor. The others
 * return with their folders, and then serve the group without it.
 */
async function recoverOtherHistory(cluster: Cluster): Promise<void> {
  const group = cluster.chance.pick(['jobs', 'topics'])
  const write = (bytes: number, host?: number): Promise<unknown> =>
    group === 'jobs' ? cluster.submit('late', bytes, {}, host) : cluster.publish(bytes, host)
  const survivor = await cluster.leader(group, VOTERS)
  const others = VOTERS.filter((host) => host !== survivor)
  for (const host of WRITERS) await cluster.start(host)
  await cluster.call(Promise.all(WRITERS.map((host) => write(100, host))))
  await cluster.crash(...others)
  for (const host of WRITERS) write(LARGE_BYTES, host).catch(() => {})
  await cluster.wait(400)
  await cluster.crash(survivor, ...WRITERS)
  for (const host of others) await cluster.start(host)
  const [sent, published] = [cluster.sent.size, cluster.published.length]
  for (let i = 0; i < 4; i++) await cluster.call(write(3_000))
  await cluster.wait(500)
  await cluster.crash(...others)
  // The survivor's history does not have these.
  for (const id of [...cluster.sent.keys()].slice(sent)) cluster.sent.delete(id)
  cluster.published.length = published
  await cluster.recover(survivor)
  for (const host of [survivor, ...others]) await cluster.start(host)
  await cluster.setVoters(survivor, VOTERS)
  await cluster.crash(survivor)
  await cluster.work('late')
  await audit(cluster, [cluster.read(READERS.subscription)], () => false, true)
}

/** With `isRecovered`, the group may never have stored the last jobs and publications. */
async function audit(
  cluster: Cluster,
  readings: readonly Reading[],
  mayBeLost: (item: string) => boolean,
  isRecovered = false
): Promise<void> {
  const { jobs } = cluster.node
  await cluster.call(Promise.all([cluster.submit('late', 20, { key: 'a' }), cluster.publish(20)]))
  await cluster.until('every job ends, and none blocks its key', async () => {
    await cluster.wait(300)
    const counts = await cluster.call(jobs.counts({ timeout: 60_000 }))
    return counts.every(({ waiting, scheduled, running }) => waiting + scheduled + running === 0)
  })
  for (const [id, data] of cluster.ran) must(cluster.sent.get(id) === data, 'a job has its own data', { id })
  const listed = await cluster.list()
  must(isRecovered || listed.length === cluster.sent.size, 'list() shows every job', { listed: listed.length })
  for (const id of cluster.sent.keys()) {
    const agent = (await cluster.call(jobs.get('early', id))) ? 'early' : 'late'
    if ((await cluster.call(jobs.get(agent, id))) === undefined) continue
    const last = (await cluster.call(Array.fromAsync(jobs.watch(agent, id)))).at(-1)!
    const { state, result, error } = last.kind === 'state' ? last.job : ({} as never)
    if (state === 'cancelled' || result === `${id} done`) continue
    must(mayBeLost(id), 'only a job whose payload no voter has is lost', { id, state, error })
    must(/lost on every voter/.test(error?.message ?? ''), 'a lost job says so', { id, state, error })
    await cluster.resend(agent, id)
  }
  const { published } = cluster
  for (const { items, gaps } of readings) {
    await cluster.until('a reader gets past lost publications', async () => items.includes(published.at(-1)!))
    await cluster.wait(500)
    const missed = published.filter((item) => !items.includes(item))
    const foreign = items.filter((item) => !published.includes(item))
    must(foreign.length === 0, 'no publication comes from another history', { foreign })
    if (isRecovered) continue
    must(missed.every(mayBeLost), 'only a publication that no voter has is lost', { missed })
    must(missed.length > 0 === gaps.length > 0, 'a reader is told of a gap if it has one', { missed, gaps })
  }
}
