/** Finds the host that has a caller's session. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { wasThrown } from '../../../protocols/errors.ts'
import { affinity, hashText } from '../../base/core/hash.ts'
import type { Clock } from '../../base/ports.ts'
import type { Catalog } from './catalog.ts'
import { PER_CALLER_TAG } from './conventions.ts'
import { decodePart, encodeFrame } from './relay/frames.ts'

/** A session can end and open elsewhere through another gateway, so an answer is not trusted for long. */
const PIN_MS = 5_000
const LOCATE_TIMEOUT_MS = 30_000
/** A host that answers with one of these is alive, and may have the session. */
const BUSY = ['ERR_TIMEOUT', 'ERR_OVERLOADED', 'ERR_QUEUE_FULL', 'ERR_BACKPRESSURE', 'ERR_CIRCUIT_OPEN']

interface Pin {
  readonly peer: Promise<string | undefined>
  /** Monotonic ms. */
  expires: number
}

/**
 * The hosts are the only record of their sessions, so every gateway finds the same one, also after the pool has grown.
 * A new session goes to the caller's rendezvous host, so that simultaneous first calls agree.
 */
export class SessionPins {
  readonly #catalog: Catalog
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #limit: DecodeLimit
  /** By agent name. */
  readonly #pins = new Map<string, Pin>()

  constructor(catalog: Catalog, clock: Pick<Clock, 'monotonic'>, limit: DecodeLimit) {
    this.#catalog = catalog
    this.#clock = clock
    this.#limit = limit
  }

  /** Undefined if any host will do. The hosts are asked under `type`, which the caller must be allowed to use. */
  async peerOf(agent: string, type: string): Promise<string | undefined> {
    if (!(await this.#catalog.describe(agent))?.tags.includes(PER_CALLER_TAG)) return undefined
    const known = this.#pins.get(agent)
    if (known !== undefined && known.expires > this.#clock.monotonic()) return known.peer
    const pin = { peer: this.#locate(agent, type, known?.peer), expires: Infinity }
    this.#pins.set(agent, pin)
    pin.peer.then(
      () => (pin.expires = this.#clock.monotonic() + PIN_MS),
      () => this.forget(agent)
    )
    return pin.peer
  }

  forget(agent: string): void {
    this.#pins.delete(agent)
  }

  async #locate(agent: string, type: string, previous: Pin['peer'] | undefined): Promise<string | undefined> {
    const caller = this.#catalog.agent()
    const last = await previous
    const hosts: { peer: string; score: number }[] = []
    let busy: unknown
    const answers = caller.gather(agent, encodeFrame({ op: 'locate' }), { type, timeout: LOCATE_TIMEOUT_MS })
    for await (const { peer, reply, error } of answers) {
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
      hosts.push({ peer, score: bonus + affinity(hashText(caller.name), hashText(peer)) })
    }
    // A second session would hide the state in the first.
    if (busy !== undefined && last === undefined) throw busy
    return hosts.sort((a, b) => b.score - a.score)[0]?.peer
  }
}
