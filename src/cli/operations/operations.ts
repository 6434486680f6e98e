/** The operations that CLI commands call on a node, over the control socket or in process. */

import * as v from 'valibot'
import { toJson } from '../../../protocols/envelope/json/json.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import { withDeadline } from '../../base/deadline.ts'
import { DEFAULT_TIMEOUT_MS } from '../../consensus/paged/leader-client.ts'
import type { DeadLetter } from '../../delivery/sender/dead-letters/dead-letters.ts'
import type { RequestOptions, SendOptions, Target } from '../../messaging/types.ts'
import type { Node } from '../../node/node.ts'
import type { SubscribeOptions, Subscription } from '../../pubsub/common/types.ts'
import { systemClock } from '../../system/clock.ts'
import type { Operation, Operations } from '../../system/control/types.ts'
import { authorityOperations } from './authority-operations.ts'
import { consensusOperations } from './consensus-operations.ts'
import { dashboardOperations } from './dashboard-operations.ts'
import { gossipOperations } from './gossip-operations.ts'
import { hostOperations } from './host-operations.ts'
import { jobOperations } from './job-operations.ts'
import { keysOperations } from './keys-operations.ts'
import { mcpOperations } from './mcp-operations.ts'
import { parseParameters } from './parameters.ts'
import { toPlainMessage } from './plain-message.ts'
import { positionOperations } from './position-operations.ts'
import { traceOperations } from './trace-operations.ts'

/** The agent that sends on behalf of CLI commands. */
const COMMAND_AGENT = 'phoenix.command'

const text = v.optional(v.string())
const ms = v.optional(v.pipe(v.number(), v.minValue(0)))
const durable = v.optional(v.union([v.boolean(), v.literal('replicated')]))
const target = { agent: v.string(), peer: text, instance: text }
const explainParameters = v.object({
  type: text,
  key: text,
  priority: v.optional(v.picklist(['low', 'normal', 'high', 'critical'])),
  consistency: v.optional(v.picklist(['eventual', 'causal', 'strong'])),
  latency: v.optional(v.picklist(['realtime', 'interactive', 'batch'])),
  delivery: v.optional(v.picklist(['at-most-once', 'at-least-once', 'exactly-once']))
})
const shape = {
  peers: v.object({ all: v.optional(v.boolean()) }),
  agents: v.object({ name: text }),
  letters: v.object({ agent: text }),
  letter: v.object({ id: v.string() }),
  explain: v.object({ ...target, data: v.unknown(), options: v.optional(explainParameters, {}) }),
  explainPublication: v.object({
    topic: v.string(),
    data: v.unknown(),
    options: v.optional(explainParameters, {}),
    replicated: v.optional(v.boolean())
  }),
  explainSent: v.object({ id: v.string() }),
  send: v.object({ ...target, data: v.unknown(), options: v.optional(v.record(v.string(), v.unknown()), {}) }),
  cancel: v.object({ id: v.string() }),
  publish: v.object({
    topic: v.string(),
    data: v.unknown(),
    type: text,
    id: text,
    waitFor: v.optional(v.number()),
    timeout: ms,
    durable
  }),
  subscribe: v.object({
    pattern: v.string(),
    count: v.optional(v.number()),
    options: v.optional(v.record(v.string(), v.unknown()), {})
  })
}

/** Every result is JSON. Values that JSON cannot represent use the tagged forms of `protocols/envelope/`. */
export function operationsOf(node: Node): Operations {
  let agent: Promise<Agent> | undefined
  /** Created on first use and shared, so one command's abort does not cancel it. A failure is not cached. */
  const sender = (signal: AbortSignal) => {
    agent ??= node.agent(COMMAND_AGENT).catch((error: unknown) => {
      agent = undefined
      throw error
    })
    return withDeadline(agent, systemClock, { signal })
  }
  const send: Operation = async (params, signal) => {
    const { data, options, ...to } = parseParameters(shape.send, params)
    // JSON has no dates.
    if (typeof options.at === 'string') options.at = new Date(options.at)
    return (await sender(signal)).send(targetOf(to), data, { ...(options as SendOptions), signal })
  }
  return {
    ...consensusOperations(node),
    ...gossipOperations(node),
    ...authorityOperations(node),
    ...jobOperations(node),
    ...positionOperations(node.positions),
    ...hostOperations(node.hosts),
    ...keysOperations(node),
    ...traceOperations(node),
    ...dashboardOperations(node, sender),
    ...mcpOperations(node, sender),
    info: () => infoOf(node),
    decodedBytes: () => node.config.limits.decodedBytes,
    counters: () => node.counters(),
    metrics: () => node.metrics(),
    peers: (params) =>
      node
        .peers({ all: parseParameters(shape.peers, params ?? {}).all })
        .map((peer) => ({ ...peer, agents: peer.agents.filter((name) => name !== COMMAND_AGENT) })),
    agents: (params) =>
      node.agents(parseParameters(shape.agents, params).name).filter(({ name }) => name !== COMMAND_AGENT),
    describe: async (params, signal) =>
      (await sender(signal)).discover(parseParameters(shape.agents, params), { signal }),
    explain: (params) => {
      const { data, options, ...to } = parseParameters(shape.explain, params)
      return node.explain(messageOf(data, options), targetOf(to))
    },
    explainPublication: (params) => {
      const { data, options, topic, replicated } = parseParameters(shape.explainPublication, params)
      const guarantee = replicated && ({ guarantee: { mode: 'at-most-once', replicated } } as const)
      return node.explain({ ...messageOf(data, options), ...guarantee }, { topic })
    },
    explainSent: (params) => node.explain(parseParameters(shape.explainSent, params)),
    request: async (params, signal) => {
      const { data, options, ...to } = parseParameters(shape.send, params)
      return toPlainMessage(
        await (await sender(signal)).request(targetOf(to), data, { ...(options as RequestOptions), signal })
      )
    },
    stream: async function* (params, signal) {
      const { data, options, ...to } = parseParameters(shape.send, params)
      const replies = (await sender(signal)).stream(targetOf(to), data, { ...(options as RequestOptions), signal })
      for await (const reply of replies) yield toPlainMessage(reply)
    },
    send,
    cancel: async (params, signal) => (await sender(signal)).cancel(parseParameters(shape.cancel, params).id),
    gather: async function* (params, signal) {
      const { data, options, ...to } = parseParameters(shape.send, params)
      const results = (await sender(signal)).gather(targetOf(to), data, { ...(options as RequestOptions), signal })
      for await (const { peer, instance, reply, error } of results) {
        yield reply ? { peer, instance, reply: toPlainMessage(reply) } : { peer, instance, error: toRemoteShape(error) }
      }
    },
    deadLetters: async function* (params) {
      for await (const letter of node.deadLetters.list({
        ...parseParameters(shape.letters, params),
        onIncomplete: raise
      }))
        yield toPrintedLetter(letter)
    },
    deadLetter: async (params) => {
      const { id } = parseParameters(shape.letter, params)
      for await (const letter of node.deadLetters.list({ id, onIncomplete: raise })) return toPrintedLetter(letter)
      throw new MeshError('ERR_NO_SUCH_LETTER', `there is no dead letter ${id}`, { details: { id } })
    },
    replayDeadLetter: (params) => node.deadLetters.replay(parseParameters(shape.letter, params).id),
    dropDeadLetter: (params) => node.deadLetters.drop(parseParameters(shape.letter, params).id),
    publish: async (params, signal) => {
      const { topic, data, type, id, waitFor, timeout, durable } = parseParameters(shape.publish, params)
      const options = { type, id, timeout, signal, durable, ...(waitFor && { waitFor: { subscribers: waitFor } }) }
      return (await sender(signal)).publish(topic, data, options)
    },
    subscribe: async function* (params, signal) {
      const { pattern, options, count } = parseParameters(shape.subscribe, params)
      await using subscription = (await sender(signal)).subscribe(pattern, options as SubscribeOptions)
      // Closing rejects if a replicated position cannot be saved. Disposal reports that.
      signal.addEventListener('abort', () => void subscription.close().catch(() => {}), { once: true })
      const timeout = options['durable'] === 'replicated' ? DEFAULT_TIMEOUT_MS : undefined
      await withDeadline(subscription.ready, systemClock, { timeout }, () => noLeader(node))
      yield { kind: 'ready' }
      yield* takeMessages(subscription, count ?? Number.POSITIVE_INFINITY)
    }
  }
}

/** A replicated subscription would wait for the control plane indefinitely, and a command has no log that says so. */
function noLeader(node: Node): MeshError {
  const { problem } = node.controlPlane()
  const code = problem === undefined || problem.reason === 'no-quorum' ? 'ERR_NO_QUORUM' : 'ERR_NO_CONSENSUS'
  const advice = problem?.message ?? 'Try again, or run "phoenix consensus" on the voters.'
  return new MeshError(code, `No leader of "topics" answered within ${DEFAULT_TIMEOUT_MS} ms. ${advice}`)
}

/** Yields up to `count` messages and acknowledges each, including the last. */
async function* takeMessages(
  subscription: Subscription,
  count: number
): AsyncGenerator<{ kind: string; message: unknown }> {
  const messages = subscription[Symbol.asyncIterator]()
  for (let left = count; left > 0; left--) {
    const { done, value } = await messages.next()
    if (done) return
    if (left === 1) {
      // Calling `next()` acknowledges the last message. Closing releases any message that the call fetched.
      messages.next().catch(() => {})
      await subscription.close()
    }
    yield { kind: 'message', message: toPlainMessage(value) }
  }
}

function infoOf(node: Node) {
  const { name, state, config, reachability } = node
  const { region, zone, dataDir, bootstrapFile } = config
  const bootstrap = bootstrapFile === undefined ? config.bootstrap : [...config.bootstrap, bootstrapFile]
  const multiaddrs = node.multiaddrs.map(String)
  const identity = { peerId: node.peerId.toString(), name, region, zone }
  return { ...identity, state, dataDir, multiaddrs, bootstrap, reachability, pid: process.pid }
}

function messageOf(
  data: unknown,
  options: v.InferOutput<typeof explainParameters>
): Partial<Message> & { data: unknown } {
  const { type, key, priority, consistency, latency, delivery: mode } = options
  const message = { data, routing: { key, priority }, qos: { consistency, latency }, guarantee: mode && { mode } }
  return { ...message, ...(type && { type }) }
}

function targetOf({
  agent,
  peer,
  instance
}: {
  agent: string
  peer?: string | undefined
  instance?: string | undefined
}): Target {
  return peer === undefined && instance === undefined ? agent : { name: agent, peer, instance }
}

function raise(error: MeshError): never {
  throw error
}

function toPrintedLetter({ message: _, data, ...letter }: DeadLetter): Record<string, unknown> {
  return { ...letter, data: toJson(data, '$.data').value }
}
