/** The kinds of call, and the handlers that serve them. */

import { once } from 'node:events'
import type { Context, RequestOptions, SendOptions, SubscribeOptions } from '../../../../src/index.ts'
import type { Call, Part } from './call.ts'
import type { Process } from './process.ts'

export interface Kind {
  /** Its handler may run again after a restart. */
  readonly isRepeatable?: boolean
  /** Either of the other nodes may take it. If it is repeatable, both may run it. */
  readonly isPooled?: boolean
  /** Its parts may be handled in any order. */
  readonly isUnordered?: boolean
  /** A request or a stream, which no backoff delays. */
  readonly isRequest?: boolean
  /** Runs on the receiving node before the episode. */
  prepare?(call: Call, to: Process): Promise<unknown>
  run(call: Call, from: Process, to: Process): Promise<void>
}

const LONG_TIMEOUT_MS = 300_000
const CONCURRENCY = { concurrency: 256 }

const workerOf = ({ plan }: Call): string => `worker-${plan.to}`
const topicOf = ({ plan }: Call): string => `parts.${plan.id}`

/** Registers the agent that only this node has, and an instance of each other node's pool. */
export async function serve(process: Process, index: number, others: number[], calls: readonly Call[]): Promise<void> {
  const begin = (id: number): Call => {
    calls[id]!.handled.push('run')
    calls[id]!.started.resolve()
    return calls[id]!
  }
  const echo = async ({ data }: { data: Part }): Promise<Part> => {
    using _ = process.enter()
    await calls[data.id]!.handle(process, data)
    return data
  }
  const handlers = {
    echo,
    async get({ data }: { data: number }): Promise<Part> {
      using _ = process.enter()
      const call = begin(data)
      await process.sleep(call.plan.produceMs)
      const reply = call.part(0)
      return reply
    },
    async hang({ data }: { data: number }, { signal }: Context): Promise<void> {
      using _ = process.enter()
      begin(data)
      await once(signal, 'abort')
    },
    async upload({ data }: { data: AsyncIterable<Part> }): Promise<Part | undefined> {
      using _ = process.enter()
      let last: Part | undefined
      for await (const part of data) last = await echo({ data: part })
      return last
    },
    async *download({ data }: { data: number }): AsyncGenerator<Part> {
      using _ = process.enter()
      yield* begin(data).produce(process)
    },
    async *follow({ data }: { data: number }, { signal }: Context): AsyncGenerator<Part> {
      using _ = process.enter()
      yield* begin(data).produce(process)
      if (!signal.aborted) await once(signal, 'abort')
    },
    async *duplex({ data }: { data: AsyncIterable<Part> }): AsyncGenerator<Part> {
      using _ = process.enter()
      for await (const part of data) yield echo({ data: part })
    }
  }
  const worker = await process.node.agent(`worker-${index}`)
  for (const [type, handler] of Object.entries(handlers)) worker.handle(type, handler, CONCURRENCY)
  worker.receive('note', async (message) => void (await echo(message)), CONCURRENCY)
  for (const other of others) (await process.node.agent(`pool-${other}`)).handle('echo', echo, CONCURRENCY)
  process.agent = worker
}

/** A request to an absent host waits only within its timeout. One that begins before the faults has the default. */
function optionsOf({ plan }: Call, type: string): RequestOptions {
  return { type, ...plan.protection, ...(plan.at >= 0 && { timeout: LONG_TIMEOUT_MS }) }
}

type Input = (call: Call, from: Process) => unknown
const ID: Input = ({ plan }) => plan.id
const PART: Input = (call) => call.part(0)
const PARTS: Input = (call, from) => call.produce(from)

const request = (type: string, input: Input, { idempotent = false, isPooled = false } = {}): Kind => ({
  isRequest: true,
  isRepeatable: idempotent,
  isPooled,
  async run(call, from) {
    const target = isPooled ? `pool-${call.plan.from}` : workerOf(call)
    const reply = await from.agent.request(target, input(call, from), { ...optionsOf(call, type), idempotent })
    await call.receive(from, reply.data)
  }
})

const cancelledRequest: Kind = {
  isRequest: true,
  async run(call, from) {
    const controller = new AbortController()
    const { signal } = controller
    void call.started.promise.then(() => from.sleep(call.plan.produceMs)).then(() => controller.abort())
    try {
      await from.agent.request(workerOf(call), call.plan.id, { ...optionsOf(call, 'hang'), signal })
    } catch (error) {
      if (!signal.aborted) throw error
      call.received.push('cancelled')
    }
  }
}

const stream = (type: string, input: Input, { leavesEarly = false } = {}): Kind => ({
  isRequest: true,
  async run(call, from) {
    const { protection, sizes } = call.plan
    for await (const { data } of from.agent.stream(workerOf(call), input(call, from), { type, ...protection })) {
      await call.receive(from, data)
      if (leavesEarly && call.received.length >= sizes.length / 2) break
    }
  }
})

const send = (options: SendOptions): Kind => ({
  isRepeatable: options.delivery !== 'at-most-once',
  isUnordered: options.key === undefined,
  async run(call, from) {
    const deliver = async (part: Part): Promise<void> => {
      const receipt = await from.agent.send(workerOf(call), part, { type: 'note', ...call.plan.protection, ...options })
      call.received.push(`${part.index} ${(await receipt.settled).status}`)
    }
    const errors: unknown[] = []
    const sends: Promise<unknown>[] = []
    for await (const part of call.produce(from)) sends.push(deliver(part).catch((error) => errors.push(error)))
    await Promise.all(sends)
    if (errors.length > 0) throw errors[0]
  }
})

const pipeline = (options: { retries?: number }): Kind => ({
  isRepeatable: options.retries !== 0,
  isUnordered: true,
  async run(call, from) {
    const stages = [{ name: 'echo', agent: workerOf(call), concurrency: 4, ...options }]
    await using line = await from.node.pipeline(`line-${call.plan.id}`, { stages })
    for await (const part of line.process(call.produce(from))) await call.receive(from, part as Part)
  }
})

function subscribe(call: Call, to: Process, options: SubscribeOptions): Promise<unknown> {
  const named = { ...options, ...(options.durable && { name: `reader-${call.plan.id}` }) }
  return to.agent.subscribe(topicOf(call), ({ data }) => call.handle(to, data), named).ready
}

async function publish(call: Call, from: Process): Promise<void> {
  for await (const part of call.produce(from)) await from.agent.publish(topicOf(call), part, call.plan.protection)
}

const subscription = (options: SubscribeOptions): Kind => ({
  isRepeatable: options.delivery !== 'at-most-once',
  isUnordered: options.queue !== undefined,
  prepare: (call, to) => subscribe(call, to, options),
  run: publish
})

/** Begins together with its publisher, so it may begin while the two are apart. */
const lateSubscription: Kind = {
  isRepeatable: true,
  run(call, from, to) {
    void to.sleep(0).then(() => subscribe(call, to, { from: 'start' }))
    return publish(call, from)
  }
}

export const KINDS: Readonly<Record<string, Kind>> = {
  request: request('echo', PART),
  'idempotent request': request('echo', PART, { idempotent: true }),
  'pooled request': request('echo', PART, { isPooled: true }),
  'pooled idempotent request': request('echo', PART, { idempotent: true, isPooled: true }),
  'request for a reply': request('get', ID),
  'cancelled request': cancelledRequest,
  'request stream': request('upload', PARTS),
  'reply stream': stream('download', ID),
  'cancelled stream': stream('follow', ID, { leavesEarly: true }),
  'two-way stream': stream('duplex', PARTS),
  'at-most-once send': send({ delivery: 'at-most-once' }),
  'at-least-once send': send({}),
  'exactly-once send': send({ delivery: 'exactly-once' }),
  'durable send': send({ durable: true }),
  'keyed send': send({ key: 'one' }),
  pipeline: pipeline({}),
  'pipeline without retries': pipeline({ retries: 0 }),
  subscription: subscription({}),
  'at-most-once subscription': subscription({ delivery: 'at-most-once' }),
  'durable subscription': subscription({ durable: true }),
  'queue subscription': subscription({ queue: 'workers' }),
  'late subscription': lateSubscription
}
