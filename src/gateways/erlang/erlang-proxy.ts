/** Forwards one Erlang node's messages and calls into the mesh, through a proxy agent named after that node. */

import type { TypedPayload } from '../../../protocols/distributed-erlang/mail.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { CallsInFlight } from '../calls-in-flight.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { LocalAgents } from './inbound-signals.ts'
import type { PresenceCache } from './presence-cache.ts'

/** Erlang sends are neither acknowledged nor retried. */
const ONCE = { delivery: 'at-most-once', ordering: 'none' } as const

export class ErlangProxy implements LocalAgents {
  readonly #components: GatewayComponents
  readonly #peer: string
  readonly #presence: PresenceCache
  readonly #losses: Coalescer
  readonly #calls: CallsInFlight
  readonly #agent: Agent

  constructor(
    components: GatewayComponents,
    peer: string,
    presence: PresenceCache,
    losses: Coalescer,
    calls: CallsInFlight
  ) {
    this.#calls = calls
    this.#components = components
    this.#peer = peer
    this.#presence = presence
    this.#losses = losses
    this.#agent = components.proxyAgent(peer)
  }

  has(agent: string): boolean {
    return this.#presence.has(agent) || this.#components.isPlaced(agent)
  }

  async cast(agent: string, { type, data }: TypedPayload): Promise<void> {
    try {
      if (data instanceof MeshError) throw data
      await this.#agent.send(agent, data, type === undefined ? ONCE : { ...ONCE, type })
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      const peer = this.#peer
      this.#losses.note(`${code} ${peer} ${agent}`, 0, (count) => {
        this.#components.emit({ kind: 'dropped', agent, peer, code, message, count })
      })
    }
  }

  /** Has no timeout of its own. `signal` aborts when the Erlang caller times out or exits. */
  async ask(agent: string, { type, data }: TypedPayload, signal: AbortSignal): Promise<unknown> {
    if (data instanceof MeshError) throw data
    this.#calls.begin()
    try {
      const reply = await this.#agent.request(agent, data, { type, signal, timeout: Number.POSITIVE_INFINITY })
      return reply.data
    } finally {
      this.#calls.end()
    }
  }

  close(): void {
    void this.#agent.close()
  }
}
