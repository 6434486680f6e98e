// The jobs and replicated topics of the soak test. Ids, keys, tenants and step names never recur.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Agent, Node, Receiver, SendOptions } from '../../src/index.ts'
import type { Report } from './ledger.ts'
import { every, FINISH_MS, type Operation, PAYLOAD, TIMEOUT_MS as timeout } from './operation.ts'

/** Resolves once the report would survive the death of this process. */
export type Reporter = (report: Report) => Promise<void>

const POOL = 'pool'
const PATTERN = 'facts.>'
const REPLICATED = { durable: 'replicated', timeout } as const
/** A job leaves its worker after waiting for a second. */
const PARKED_MS = 2_500
const READERS = ['queue group', 'position', 'live subscription'] as const
const FAULT_EVENTS = new Set(['job-failed', 'job-undo-failed', 'job-child-mismatch', 'queue-poisoned'])

/** Each handler returns its job's data. */
const HANDLERS = {
  plain: ({ data }) => data,
  steps: async ({ data }, ctx) => {
    const draft = await ctx.step(`draft-${data}`, () => data, { uses: { tokens: 10 }, undo: () => {} })
    await ctx.progress(PAYLOAD)
    // These steps are long enough that a replacement often interrupts one.
    await Promise.all([500, 2_500].map((ms) => ctx.step(`call-${ms}`, () => sleep(ms), { timeout })))
    return draft
  },
  retry: ({ data }, ctx) => (ctx.attempt === 1 ? ctx.nak() : data),
  sleep: async ({ data }, ctx) => {
    await ctx.sleep('short', 100)
    await ctx.sleep('long', PARKED_MS)
    return data
  },
  approval: async (_, ctx) => {
    await ctx.step('reserve', () => PAYLOAD, { undo: () => {} })
    return (await Promise.race([ctx.waitFor('approve'), ctx.sleep('deadline', 86_400_000)]))?.data
  },
  parent: async ({ data }, ctx) => {
    const token = await ctx.step('token', () => randomUUID())
    const results = await Promise.all(['plain', 'sleep'].map((type) => ctx.child(type, POOL, token, { type })))
    await ctx.sleep('replay', PARKED_MS)
    // The token differs if a stored step has run again.
    assert.deepEqual(results, [token, token])
    return data
  }
} satisfies Record<string, Receiver>

/** Reports the events that mean failed jobs or missed replicated publications. */
export async function reportFaults(node: Node, report: Reporter): Promise<void> {
  for await (const event of node.events()) {
    if (FAULT_EVENTS.has(event.kind) || (event.kind === 'subscription-gap' && event.pattern === PATTERN)) {
      await report({ kind: 'fault', message: JSON.stringify(event) })
    }
  }
}

/** Runs jobs and reads publications. The workers that are replaced pass one position on to each other. */
export async function startWorker(node: Node, isReplaced: boolean, report: Reporter): Promise<void> {
  const agent = await node.agent(POOL)
  for (const [type, handler] of Object.entries<Receiver>(HANDLERS)) agent.receive(type, handler, { concurrency: 4 })
  const readAs =
    (reader: (typeof READERS)[number]): Receiver =>
    ({ data }) =>
      report({ kind: 'finished', item: `publication ${data} for the ${reader}` })
  await agent.subscribe(PATTERN, readAs('queue group'), { queue: 'indexers', durable: 'replicated' }).ready
  if (isReplaced) await agent.subscribe(PATTERN, readAs('position'), { name: 'audit', durable: 'replicated' }).ready
  else await agent.subscribe(PATTERN, readAs('live subscription')).ready
}

/** Submits jobs and publications. A submission may time out, but any error after its acceptance is a fault. */
export class Client {
  readonly #node: Node
  readonly #agent: Agent
  readonly #report: Reporter

  constructor(node: Node, agent: Agent, report: Reporter) {
    this.#node = node
    this.#agent = agent
    this.#report = report
  }

  async publish(): Promise<void> {
    const id = randomUUID()
    await this.#agent.publish(`facts.${id[0]}`, id, { ...REPLICATED, id })
    for (const reader of READERS) await this.#report({ kind: 'accepted', item: `publication ${id} for the ${reader}` })
  }

  run(type: keyof typeof HANDLERS, options: SendOptions = {}): Promise<void> {
    return this.#submit(type, options, (id) => this.#checkResult(id))
  }

  approve(): Promise<void> {
    return this.#submit('approval', {}, async (id) => {
      await sleep(PARKED_MS)
      await this.#node.jobs.notify(POOL, id, 'approve', id, { id, timeout: FINISH_MS })
      await this.#checkResult(id)
    })
  }

  cancel(): Promise<void> {
    const { jobs } = this.#node
    return this.#submit('approval', {}, async (id) => {
      await sleep(PARKED_MS)
      await jobs.cancel(POOL, id, { timeout: FINISH_MS })
      for await (const _ of jobs.watch(POOL, id, { timeout: FINISH_MS }));
      assert.equal((await jobs.get(POOL, id, { timeout: FINISH_MS }))?.state, 'cancelled')
    })
  }

  async #checkResult(id: string): Promise<void> {
    assert.equal(await this.#node.jobs.result(POOL, id, { timeout: FINISH_MS }), id)
  }

  async #submit(type: string, options: SendOptions, finish: (id: string) => Promise<void>): Promise<void> {
    const id = randomUUID()
    const item = `${type} job ${id}`
    await this.#agent.send(POOL, id, { ...options, ...REPLICATED, type, id, tenant: `tenant-${id}` })
    await this.#report({ kind: 'accepted', item })
    await finish(id).then(
      () => this.#report({ kind: 'finished', item }),
      (error) => this.#report({ kind: 'fault', message: `${item}: ${error}` })
    )
  }
}

/** A long-lived front end declares limits and a schedule, and submits every kind of job. */
export async function frontWorkload(node: Node, report: Reporter): Promise<Operation[]> {
  const client = new Client(node, await node.agent('front'), report)
  await node.jobs.limit({ agent: POOL, tenant: '*' }, { concurrency: 2, rate: 100, per: 10_000 })
  await node.jobs.limit({ resource: 'tokens', tenant: '*' }, { rate: 1_000, per: 10_000 })
  await node.jobs.schedule('tick', { cron: '*/20 * * * * *', agent: POOL, type: 'plain' })
  return [
    every(2_000, 'replicated publish', () => client.publish()),
    every(4_000, 'job with a key', () => client.run('plain', { key: randomUUID() })),
    every(5_000, 'job with steps', () => client.run('steps', { budget: { tokens: 1_000 } })),
    every(10_000, 'job that sleeps', () => client.run('sleep')),
    every(10_000, 'notified job', () => client.approve()),
    every(20_000, 'job with children', () => client.run('parent')),
    every(30_000, 'retried job', () => client.run('retry')),
    every(30_000, 'cancelled job', () => client.cancel())
  ]
}
