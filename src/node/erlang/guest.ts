import type { Said } from '../../../protocols/distributed-erlang/mail.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { Residents } from '../../runtime/erlang/visit.ts'
import type { Coalescer } from '../../runtime/telemetry/coalesce.ts'
import type { CallsInFlight } from '../gateway/calls-in-flight.ts'
import type { Inside } from '../gateway/gateway.ts'
import type { Presence } from './presence.ts'

/** As Erlang sends: once, in order, and to whoever is there. */
const ONCE = { delivery: 'at-most-once', ordering: 'none' } as const

/** The agents of the mesh for one Erlang node, which speaks to them as a guest of its own name. */
export class Guest implements Residents {
  readonly #inside: Inside
  readonly #peer: string
  readonly #presence: Presence
  readonly #losses: Coalescer
  readonly #calls: CallsInFlight
  readonly #agent: Agent

  constructor(inside: Inside, peer: string, presence: Presence, losses: Coalescer, calls: CallsInFlight) {
    this.#calls = calls
    this.#inside = inside
    this.#peer = peer
    this.#presence = presence
    this.#losses = losses
    this.#agent = inside.guest(peer)
  }

  has(agent: string): boolean {
    return this.#presence.has(agent)
  }

  async tell(agent: string, { type, data }: Said): Promise<void> {
    try {
      if (data instanceof MeshError) throw data
      await this.#agent.send(agent, data, type === undefined ? ONCE : { ...ONCE, type })
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      const peer = this.#peer
      this.#losses.note(`${code} ${peer} ${agent}`, 0, (count) => {
        this.#inside.emit({ kind: 'dropped', agent, peer, code, message, count })
      })
    }
  }

  /** Erlang's own timeout ends it, or the end of whoever asked: `signal` tells. */
  async ask(agent: string, { type, data }: Said, signal: AbortSignal): Promise<unknown> {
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
