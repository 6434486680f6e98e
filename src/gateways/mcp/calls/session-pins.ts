/** Finds the host that has the session of a caller or a client. */

import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { wasThrown } from '../../../../protocols/errors.ts'
import { type Agent, hostsOf } from '../../../agent/agent.ts'
import type { GatherOptions, GatherResult } from '../../../agent/sending/gather.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { affinity, hashText } from '../../../base/core/hash.ts'
import type { Clock } from '../../../base/ports.ts'
import type { AgentDescription } from '../../../contracts/types.ts'
import type { Catalog } from '../catalog/catalog.ts'
import { clientExtension, PER_CALLER_TAG, PER_CLIENT_TAG } from '../conventions.ts'
import { decodePart, encodeFrame } from '../relay/frames.ts'

/** A session can end and open elsewhere through another gateway, so an answer is not trusted for long. */
const PIN_MS = 5_000
const MAX_PINS = 4_096
const LOCATE_TIMEOUT_MS = 30_000
const END_TIMEOUT_MS = 2_000
/** A host that answers with one of these is alive, and may have the session. */
const BUSY = ['ERR_TIMEOUT', 'ERR_OVERLOADED', 'ERR_QUEUE_FULL', 'ERR_BACKPRESSURE', 'ERR_CIRCUIT_OPEN']

interface Pin {
  readonly peer: Promise<string | undefined>
  /** Monotonic ms. */
  expires: number
}

/**
 * The hosts are the only record of their sessions, so every gateway finds the same one, also after the pool has grown.
 * A new session goes to its user's rendezvous host, so that simultaneous first calls agree.
 */
export class SessionPins {
  readonly #catalog: Catalog
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #limit: DecodeLimit
  /** By agent name and client. */
  readonly #pins = new BoundedMap<string, Pin>(MAX_PINS)

  constructor(catalog: Catalog, clock: Pick<Clock, 'monotonic'>, limit: DecodeLimit) {
    this.#catalog = catalog
    this.#clock = clock
    this.#limit = limit
  }

  /** Undefined if any host will do. The hosts are asked under `type`, which the caller must be allowed to use. */
  async peerOf(agent: string, type: string, id = ''): Promise<string | undefined> {
    const tags = (await this.#catalog.describe(agent))?.tags
    if (!tags?.includes(PER_CALLER_TAG)) return undefined
    const client = tags.includes(PER_CLIENT_TAG) ? id : ''
    const known = this.#pins.get(`${agent}\n${client}`)
    if (known !== undefined && known.expires > this.#clock.monotonic()) return known.peer
    const pin = { peer: this.#locate(agent, type, client, known?.peer), expires: Infinity }
    this.#pins.touch(`${agent}\n${client}`, pin)
    pin.peer.then(
      () => (pin.expires = this.#clock.monotonic() + PIN_MS),
      () => this.forget(agent, client)
    )
    return pin.peer
  }

  forget(agent: string, client = ''): void {
    for (const id of ['', client]) this.#pins.delete(`${agent}\n${id}`)
  }

  /** Ends a client's sessions on all hosts. A host that misses this ends its session when it is idle, and reports that. */
  async end(client: string | undefined): Promise<void> {
    const { agents } = await this.#catalog.recent().catch(() => ({ agents: [] }))
    const servers = agents.filter(({ tags }) => tags.includes(PER_CLIENT_TAG))
    const options = { timeout: END_TIMEOUT_MS, extensions: clientExtension(client) }
    const end = async ({ name, operations }: AgentDescription): Promise<unknown> =>
      Array.fromAsync(
        this.#catalog.agent().gather(name, encodeFrame({ op: 'end' }), { ...options, type: operations[0]!.type })
      )
    await Promise.allSettled(servers.map(end))
  }

  async #locate(
    agent: string,
    type: string,
    client: string,
    previous: Pin['peer'] | undefined
  ): Promise<string | undefined> {
    const caller = this.#catalog.agent()
    const last = await previous
    const hosts: { peer: string; score: number }[] = []
    let busy: unknown
    const options = { type, timeout: LOCATE_TIMEOUT_MS, extensions: clientExtension(client) }
    for await (const { peer, reply, error } of askHosts(caller, agent, options)) {
      if (reply === undefined) {
        if (wasThrown(error) || !BUSY.includes(error.code)) continue
        if (peer === last) return peer
        busy = error
        continue
      }
      const part = decodePart(reply.data, this.#limit)
      if (!('result' in part)) continue
      if (part.result.present === true) return peer
      const bonus = part.result.hasRoom === true ? 2 ** 32 : 0
      hosts.push({ peer, score: bonus + affinity(hashText(caller.name + client), hashText(peer)) })
    }
    // A second session would hide the state in the first.
    if (busy !== undefined && last === undefined) throw busy
    return hosts.sort((a, b) => b.score - a.score)[0]?.peer
  }
}

/** A request waits for a reconnecting host. This ends once only hosts that were declared dead have yet to answer. */
async function* askHosts(caller: Agent, agent: string, options: GatherOptions): AsyncGenerator<GatherResult> {
  const answered: string[] = []
  const complete = new AbortController()
  const check = (): void => {
    const hosts = hostsOf(caller, agent)
    if (answered.filter((peer) => hosts.includes(peer)).length >= Math.max(1, hosts.length)) complete.abort()
  }
  const unsubscribe = caller.onDiscoveryChange(check)
  try {
    for await (const answer of caller.gather(agent, encodeFrame({ op: 'locate' }), {
      ...options,
      signal: complete.signal
    })) {
      yield answer
      answered.push(answer.peer)
      check()
    }
  } catch (error) {
    if (!complete.signal.aborted) throw error
  } finally {
    unsubscribe()
  }
}
