/**
 * A voter with replicated jobs and topics. It does the same work in two rounds, with a snapshot between them, so each
 * kind of record is both in a snapshot and in the log's tail. The backup has only the first round, and no snapshot.
 */

import assert from 'node:assert/strict'
import type { Agent, Node, Receiver } from '../../../src/index.ts'
import { until } from '../../../test/kit/until.ts'
import { type Fixture, importFrom, isSince } from '../fixtures.ts'
import { hang, type Recording } from '../recording.ts'

export interface VoterFixture extends Fixture {
  /** In base64. */
  backup: string
}

/** Each round has an agent, a tenant, a resource, a schedule and topics of its own, which are named after it. */
export const ROUNDS = ['first', 'second'] as const
export const VOTER = { controlPlane: { expect: 1 }, limits: { topicBytes: 65_536 } }
export const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const
export const ORDERS = [1, 2, 3, 4, 5]
export const PLAN = new Map([['parts', 2n]])

const MINUTE = 60_000
const DAY = 86_400_000
/** The versions of the groups `jobs` and `topics` once a release's features are in use. */
const GROUP_VERSIONS: Record<string, number[]> = { '0.2.0': [1, 1], '0.3.0': [2, 2], '0.4.0': [3, 2], '0.5.0': [4, 2] }

export interface Workplace {
  /** Notes that a job has had an effect, and returns the effect's name. */
  did(id: string, effect: string): string
  /** Never resolves during the recording. */
  interruption(id: string): Promise<void>
}

/** The handlers of a round's agent, by job type. The tests finish the jobs with the same code. */
export function handlersOf(round: string, { did, interruption }: Workplace): Record<string, Receiver> {
  const plain: Receiver = ({ id, data }) => [did(id, 'ran'), data]
  const refuse = (id: string, effect: string): never => {
    throw Object.assign(new Error(did(id, effect)), { status: 404 })
  }
  return {
    plain,
    paused: plain,
    done({ id }, ctx) {
      ctx.progress('half')
      return did(id, 'result')
    },
    failed: ({ id }) => refuse(id, 'refused'),
    async committed({ id }, ctx) {
      await ctx.commit([{ type: 'put', key: 'commits', value: did(id, 'committed') }])
      await interruption(id)
    },
    async running({ id }) {
      await interruption(id)
      return did(id, 'ran')
    },
    async steps({ id }, ctx) {
      const plan = await ctx.step('plan', () => did(id, 'plan') && PLAN)
      const page = await ctx.step('read', () => refuse(id, 'read')).catch(({ status }) => status)
      const part = await ctx.child('part', round, 7, { type: 'plain' })
      const refusal = await ctx.child('check', round, null, { type: 'failed', maxRetries: 0 }).catch(({ code }) => code)
      await interruption(id)
      return [plan, page, part, refusal, await ctx.step('publish', () => did(id, 'publish'))]
    },
    async booking({ id }, ctx) {
      for (const item of ['seat', 'room']) {
        const undo = async (): Promise<void> => {
          if (item === 'seat') await interruption(id)
          did(id, `release ${item}`)
        }
        await ctx.step(item, () => did(id, item), { uses: { [round]: 20 }, undo })
      }
      const early = await Promise.race([ctx.waitFor('never'), ctx.sleep('short', 50)])
      const nap = ctx.sleep('nap', id === 'sleeping' ? 30 * MINUTE : 7 * DAY)
      const answer = await Promise.race([ctx.waitFor('approve'), nap])
      return [early ?? null, answer?.data ?? null, (await ctx.waitFor('note'))?.data, ctx.tenant]
    },
    throttled: ({ id }, ctx) =>
      ctx.step(
        'ask',
        () => {
          throw Object.assign(new Error(did(id, 'asked')), { status: 429, headers: { 'retry-after': '80000' } })
        },
        { uses: { [`${round}-calls`]: 1 } }
      )
  }
}

/** @param level The release whose features the work uses. */
export async function record(
  recording: Recording,
  level = recording.version
): Promise<Omit<VoterFixture, keyof Fixture>> {
  const groupVersions = await watchGroupVersions(recording)
  const node = await recording.start(VOTER)
  const front = await node.agent('front')
  const write = async (round: string): Promise<void> => {
    await writeJobs(level, node, front, round)
    await writeTopics(level, node, front, round)
    await recording.flush()
  }
  await write(ROUNDS[0])
  assert.deepEqual(groupVersions(), GROUP_VERSIONS[level])
  const backup = await recording.backUp(node)
  await recording.snapshot()
  await write(ROUNDS[1])
  return { backup }
}

async function watchGroupVersions({ root }: Recording): Promise<() => number[]> {
  type Table = { version?: number; log?: { version?: number }; apply(...args: unknown[]): unknown }
  const versions = [0, 0]
  const classes = { JobTable: 'src/jobs/core/job-table.ts', TopicTable: 'src/pubsub/replicated/core/topic-table.ts' }
  for (const [i, [name, path]] of Object.entries(classes).entries()) {
    const { prototype } = (await importFrom<Record<string, { prototype: Table }>>(root, path))[name]!
    const { apply } = prototype
    prototype.apply = function (this: Table, ...args: unknown[]): unknown {
      const result = apply.apply(this, args)
      versions[i] = this.version ?? this.log?.version ?? 1
      return result
    }
  }
  return () => versions
}

async function writeJobs(level: string, node: Node, front: Agent, round: string): Promise<void> {
  const { jobs } = node
  const interrupted = new Set<string>()
  const interruption = (id: string): Promise<never> => {
    interrupted.add(id)
    return hang()
  }
  const worker = await node.agent(round)
  for (const [type, handler] of Object.entries(handlersOf(round, { did: (_, effect) => effect, interruption })))
    worker.receive(type, handler, { concurrency: 8 })
  const submit = (type: string, id = type, options = {}): Promise<unknown> =>
    front.send(round, id, { ...REPLICATED, type, id, ...options })
  const reached = (id: string): Promise<void> => until(`the interruption of ${id}`, () => interrupted.has(id))

  await submit('done')
  await submit('failed', 'failed', { maxRetries: 0 })
  await Promise.allSettled(['done', 'failed'].map((id) => jobs.result(round, id)))
  await submit('running', 'running', { key: 'line' })
  for (const id of ['behind-1', 'behind-2']) await submit('plain', id, { key: 'line' })
  await submit('committed', 'committed', { delivery: 'exactly-once' })
  await submit('plain', 'soon', { delay: 30 * MINUTE })
  await submit('plain', 'later', { delay: 7 * DAY })
  await jobs.schedule(round, { cron: '30 11 * * *', agent: round, type: 'plain', data: 'tick' })
  for (const id of ['running', 'committed']) await reached(id)
  if (!isSince(level, '0.3.0')) return

  await submit('steps')
  await reached('steps')
  await jobs.pause(round, { type: 'paused' })
  await submit('paused')
  if (!isSince(level, '0.4.0')) return

  await jobs.limit({ resource: round }, { rate: 1_000, per: DAY })
  for (const id of ['approved', 'sleeping', 'cancelled', 'half-undone']) {
    await submit('booking', id, { tenant: round, budget: { [round]: 100 } })
    await jobs.notify(round, id, 'note', 'unread', { id: 'note-1' })
    await until(`${id} to park`, async () => {
      const job = await jobs.get(round, id)
      return job?.state === 'scheduled' && job.waitingFor?.notifications.includes('approve') === true
    })
  }
  await jobs.cancel(round, 'half-undone')
  await reached('half-undone')
  await jobs.notify(round, 'later', 'note', 'early')
  const resource = `${round}-calls`
  await jobs.limit({ resource }, { rate: 1_000, per: DAY })
  await submit('throttled', 'throttled', { tenant: round })
  await until('the hold', async () => (await jobs.limits()).some((it) => it.resource === resource && it.heldUntil))
}

async function writeTopics(level: string, node: Node, front: Agent, round: string): Promise<void> {
  const readers = [{ name: round }, { queue: round }].map((who) =>
    front.subscribe(`orders.${round}`, { durable: 'replicated', ...who })
  )
  const refunds = front.subscribe(`refunds.${round}`, { durable: 'replicated', queue: `refunds-${round}` })
  await Promise.all([...readers, refunds].map(({ ready }) => ready))
  for (const n of ORDERS) await front.publish(`orders.${round}`, n, { ...REPLICATED, id: `${round}-${n}` })
  for (const reader of readers.map((subscription) => subscription[Symbol.asyncIterator]())) {
    // Reading the third publication acknowledges the second.
    for (let i = 0; i < 3; i++) await reader.next()
  }

  // Leaving the loop fails the publication, which becomes a dead letter after its retries.
  await front.publish(`refunds.${round}`, round, REPLICATED)
  const hasLetter = async (): Promise<boolean> =>
    (await Array.fromAsync(node.deadLetters.list())).some(({ data }) => data === round)
  void (async () => {
    for (;;) for await (const _ of refunds) break
  })()
  await until('the dead letter', hasLetter)

  // The flood moves the group to version 2, which evicts the busy topic and keeps the quiet ones.
  if (!isSince(level, '0.3.0')) return
  for (let i = 0; i < 100; i++) await front.publish('telemetry', new Uint8Array(900), REPLICATED)
}
