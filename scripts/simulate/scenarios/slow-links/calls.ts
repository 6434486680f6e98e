/** The kinds of call that carry a payload across the slow link. None of them sets a timeout for the transfer. */

import type { Agent, Node, PublishOptions, Receiver, SendOptions, SubscribeOptions } from '../../../../src/index.ts'
import type { Payloads } from './payloads.ts'

/** One of the two nodes is behind the slow link. */
export interface Ends {
  readonly from: Node
  readonly to: Node
  /** A third node, which has a fast link. */
  readonly other: Node
  /** An agent on `from`. */
  readonly caller: Agent
  readonly payloads: Payloads
}

export interface CallKind {
  /** Whether the nodes with fast links form a control plane. */
  readonly needsVoters?: boolean
  /** The limit for one payload with its headers, if it is below `limits.messageBytes`. */
  readonly maxBytes?: number
  /** How often a payload may have to cross the slow link. Default 1. */
  readonly crossings?: number
  /** Whether a lost connection may lose a payload whose call has resolved. */
  readonly isLossy?: boolean
  /** Registers the receiving side. Resolves with a function that transfers one payload. */
  open(ends: Ends): Promise<(id: number) => Promise<unknown>>
}

export type CallKinds = Readonly<Record<string, CallKind>>

const REPLICATED = { durable: 'replicated' } as const
const COMMAND_BYTES = 2 ** 20

const send = (options: SendOptions): CallKind => ({
  async open({ to, caller, payloads }) {
    await to.agent('sink', { receive: payloads.receive })
    return (id) => caller.send('sink', payloads.bytes(id), options)
  }
})

export const MESSAGES: CallKinds = {
  send: send({}),
  'at-most-once send': { ...send({ delivery: 'at-most-once' }), isLossy: true },
  'durable send': send({ durable: true }),
  'send with a key': send({ key: 'one' }),
  request: {
    async open({ to, caller, payloads }) {
      await to.agent('sink', { handle: { put: payloads.receive } })
      return (id) => caller.request('sink', payloads.bytes(id), { type: 'put' })
    }
  },
  reply: {
    async open({ to, caller, payloads }) {
      await to.agent('source', { handle: { get: payloads.serve } })
      return async (id) => payloads.verify((await caller.request('source', id, { type: 'get' })).data)
    }
  },
  'reply stream': {
    async open({ to, caller, payloads }) {
      async function* get(message: { data: number }): AsyncGenerator<Uint8Array> {
        yield payloads.serve(message)
      }
      await to.agent('source', { handle: { get } })
      return async (id) => {
        for await (const { data } of caller.stream('source', id, { type: 'get' })) payloads.verify(data)
      }
    }
  }
}

const publish = (subscription: SubscribeOptions, options: PublishOptions = {}): CallKind => ({
  async open({ to, caller, payloads }) {
    await (await to.agent('sink')).subscribe('frames', payloads.receive, subscription).ready
    return (id) => caller.publish('frames', payloads.bytes(id), options)
  }
})

export const TOPICS: CallKinds = {
  subscription: publish({}),
  'at-most-once subscription': { ...publish({ delivery: 'at-most-once' }), isLossy: true },
  'durable subscription': publish({ durable: true, name: 'archive' }),
  'queue group': publish({ queue: 'workers' }),
  'replicated topic': { ...publish({ ...REPLICATED, name: 'archive' }, REPLICATED), needsVoters: true },
  'replicated queue group': { ...publish({ ...REPLICATED, queue: 'workers' }, REPLICATED), needsVoters: true }
}

export const PIPELINES: CallKinds = {
  'two stages': {
    crossings: 2,
    async open({ from, to, payloads }) {
      await to.agent('source', { handle: { load: ({ data }) => payloads.bytes(data) } })
      await to.agent('sink', { handle: { store: payloads.receive } })
      const stages = [
        { name: 'load', agent: 'source' },
        { name: 'store', agent: 'sink' }
      ]
      return async (id) => {
        await using line = await from.pipeline(`line-${id}`, { stages })
        await Array.fromAsync(line.process([id]))
      }
    }
  }
}

/** `from` proposes, and a payload arrives when `to` applies it. */
const propose = (votersOf: (ends: Ends) => Node[], crossings: number): CallKind => ({
  maxBytes: COMMAND_BYTES,
  crossings,
  async open(ends) {
    const { from, to, other, payloads } = ends
    const voters = votersOf(ends).map(({ peerId }) => peerId)
    const join = (node: Node) => {
      const apply = (data: Uint8Array): void => void (node === to && payloads.receive({ data }))
      return node.consensus('log', {
        voters,
        machine: { apply, query: () => null, snapshot: () => null, restore: () => {} }
      })
    }
    const [group] = await Promise.all([from, to, other].map(join))
    return (id) => group!.propose(payloads.bytes(id))
  }
})

export const RAFT: CallKinds = {
  "a client's proposal": propose(({ to }) => [to], 1),
  // A leader behind the slow link receives the command, and sends it to both followers.
  "a voter's proposal": propose(({ from, to, other }) => [from, to, other], 3)
}

/** The job's data is the number of a payload, which the worker produces. */
const produce = (handlerOf: (payloads: Payloads) => Receiver): CallKind => ({
  needsVoters: true,
  async open({ from, to, caller, payloads }) {
    await to.agent('worker', { receive: handlerOf(payloads) })
    return async (id) => {
      const result = await from.jobs.result('worker', (await caller.send('worker', id, REPLICATED)).id)
      if (result !== id) payloads.verify(result as Uint8Array)
    }
  }
})

export const JOBS: CallKinds = {
  "a job's data": { ...send(REPLICATED), needsVoters: true },
  "a job's result": produce(({ serve }) => serve),
  "a step's value": produce(
    (payloads) => async (message, ctx) => payloads.verify(await ctx.step('draw', () => payloads.serve(message)))
  )
}
