/** The control operations behind `phoenix dashboard`. They run in the node, and the command serves their results. */

import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { parseText } from '../../../protocols/envelope/json/json.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Failure, SendEvent, TailEvent } from '../../dashboard/api.ts'
import type { MeshObserver } from '../../monitoring/types.ts'
import type { Node } from '../../node/node.ts'
import type { Operations } from '../../system/control/types.ts'
import { dashboardJobOperations } from './dashboard-job-operations.ts'
import { parseParameters } from './parameters.ts'
import { previewOf } from './preview.ts'
import { sampledTrace } from './trace-operations.ts'

const SNAPSHOT_INTERVAL_MS = 1_000
const MAX_LISTED = 500
const MAX_REPLY_CHARS = 100_000
const MAX_TAIL_CHARS = 4_000
/** A tail shows at most this many publications a second, so a busy topic cannot flood the node or the page. */
const MAX_TAIL_RATE = 20

const text = v.optional(v.string())
const shape = {
  traces: v.object({ destination: text, failed: v.optional(v.boolean()) }),
  trace: v.object({ id: v.string() }),
  letters: v.object({ agent: text, peer: text }),
  letter: v.object({ peer: v.string(), id: v.string() }),
  tail: v.object({ pattern: v.string() }),
  send: v.object({
    agent: v.string(),
    kind: v.picklist(['request', 'stream', 'message']),
    type: text,
    data: v.string(),
    timeout: v.pipe(v.number(), v.integer(), v.minValue(1))
  })
}

export function dashboardOperations(node: Node, sender: (signal: AbortSignal) => Promise<Agent>): Operations {
  /** One for each dashboard that is open in a browser. */
  const observers = new Set<MeshObserver>()
  const observer = (): MeshObserver => {
    const [oldest] = observers
    if (oldest === undefined) throw new MeshError('ERR_STOPPED', 'The dashboard is not observing the mesh yet.')
    return oldest
  }
  return {
    ...dashboardJobOperations(node.jobs, observer),
    dashboardWatch: async function* (_, signal) {
      await using own = await node.observe()
      observers.add(own)
      try {
        while (node.state !== 'stopped') {
          yield own.snapshot()
          await sleep(SNAPSHOT_INTERVAL_MS, undefined, { signal, ref: false })
        }
      } finally {
        observers.delete(own)
      }
    },
    dashboardTraces: (params) =>
      observer().traces.list({ ...parseParameters(shape.traces, params), limit: MAX_LISTED }),
    dashboardTrace: (params, signal) => observer().traces.get(parseParameters(shape.trace, params).id, { signal }),
    dashboardDeadLetters: (params, signal) =>
      observer().deadLetters.list({ ...parseParameters(shape.letters, params), limit: MAX_LISTED }, { signal }),
    dashboardReplay: (params, signal) => {
      const { peer, id } = parseParameters(shape.letter, params)
      return observer().deadLetters.replay(peer, id, { signal })
    },
    dashboardDrop: (params, signal) => {
      const { peer, id } = parseParameters(shape.letter, params)
      return observer().deadLetters.drop(peer, id, { signal })
    },
    dashboardSend: async function* (params, signal) {
      yield* send(node, await sender(signal), parseParameters(shape.send, params), signal)
    },
    dashboardTail: async function* (params, signal) {
      yield* tail(await sender(signal), parseParameters(shape.tail, params).pattern, signal)
    }
  }
}

/** Makes one call in a new sampled trace. A failed call also ends with its explanation, if it was sent. */
async function* send(
  node: Node,
  from: Agent,
  { agent, kind, type, data: json, timeout }: v.InferOutput<typeof shape.send>,
  signal: AbortSignal
): AsyncGenerator<SendEvent> {
  const data = json.trim() === '' ? null : parseText(json, 'always')
  const id = crypto.randomUUID()
  const { traceId, trace } = sampledTrace()
  const options = { id, type, timeout, signal, trace }
  const began = performance.now()
  let error: Failure | undefined
  try {
    if (kind === 'message') await from.send(agent, data, options)
    else {
      const replies = kind === 'stream' ? from.stream(agent, data, options) : [await from.request(agent, data, options)]
      for await (const reply of replies) yield { kind: 'reply', data: previewOf(reply.data, 2, MAX_REPLY_CHARS) }
    }
  } catch (cause) {
    error = toRemoteShape(cause)
  }
  const duration = performance.now() - began
  const explanation = explainSent(node, id)
  yield { kind: 'end', duration, traceId, ...(error && { error }), ...(explanation && { explanation }) }
}

/** Undefined if the message was never sent, or the node no longer remembers it. */
function explainSent(node: Node, id: string) {
  try {
    return node.explain({ id })
  } catch {
    return undefined
  }
}

/** Subscribes at most once, so the tail never slows a publisher. */
async function* tail(agent: Agent, pattern: string, signal: AbortSignal): AsyncGenerator<TailEvent> {
  let [second, shown] = [0, 0]
  const filter = (): boolean => {
    const now = Math.floor(performance.now() / 1_000)
    if (now !== second) [second, shown] = [now, 0]
    return ++shown <= MAX_TAIL_RATE
  }
  await using subscription = agent.subscribe(pattern, { filter, delivery: 'at-most-once' })
  signal.addEventListener('abort', () => void subscription.close(), { once: true })
  await subscription.ready
  yield { kind: 'ready' }
  for await (const message of subscription) {
    const { time, type, source, subject, routing, trace } = message
    const { filtered, dropped } = subscription.stats()
    const traceId = /^00-(\w{32})-\w{16}-\w[13579bdf]$/.exec(trace?.traceparent ?? '')?.[1]
    const topic = routing?.topic ?? subject ?? ''
    const data = previewOf(message.data, 0, MAX_TAIL_CHARS)
    yield { kind: 'message', time, topic, type, source, traceId, data, skipped: filtered + dropped }
  }
}
