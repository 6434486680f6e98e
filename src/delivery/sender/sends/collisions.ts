/** Detects and resolves sequence number collisions after a data folder is restored or cloned. */

import { MeshError, RemoteError } from '../../../../protocols/errors.ts'
import { PROTOCOL } from '../../../../protocols/point-to-point/constants.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Claim } from '../../core/sequence-allocator.ts'
import type { Attempt } from './attempt.ts'
import type { ProducerSequences } from './producer-sequences.ts'
import type { SendingComponents } from './send-policy.ts'
import type { TrackedSend } from './tracked-send.ts'

/** No agent has this instance id, so a probe never reaches a handler. */
const PROBE_INSTANCE = 'sequence-probe'
/** Refusals that a receiver gives without having found the probe's number unused. */
const INCONCLUSIVE = new Set(['ERR_STORAGE', 'ERR_CORRUPT'])

/**
 * Detects and resolves sequence number collisions. If another copy of the data folder has sent to a receiver, that
 * receiver may answer a new message as a duplicate or refuse its epoch. See `protocols/point-to-point`.
 */
export class Collisions {
  readonly #components: SendingComponents & { numbers: ProducerSequences }
  /** Probes in flight, by peer and run. */
  readonly #probes = new Map<string, Promise<MeshError | undefined>>()
  readonly #renumbered = new WeakSet<TrackedSend>()

  constructor(components: SendingComponents & { numbers: ProducerSequences }) {
    this.#components = components
  }

  /**
   * Checks a receiver's answer that the message is a duplicate. `done` gets no error if it is one, `ERR_FENCED` after a
   * collision, or the error that prevented the check.
   */
  check(attempt: Attempt<TrackedSend>, done: (error?: MeshError) => void): void {
    const verdict = this.#verdict(attempt)
    if (verdict instanceof Promise) void verdict.then(done)
    else done(verdict)
  }

  #verdict({ send, member }: Attempt<TrackedSend>): Promise<MeshError | undefined> | MeshError | undefined {
    const { claim, peer } = send.numbering
    if (claim === undefined || send.gone) return undefined
    const history = this.#components.numbers.history(peer)
    const end = history.unverifiedEnd(claim.at)
    if (claim.restored && end === undefined) return undefined
    // A coordinated agent also recognises messages that another host has handled.
    const byNumberOnly = member.coordinated === undefined && !this.#renumbered.has(send)
    if (history.isSuperseded(claim.at) || (byNumberOnly && wasSentOnce(claim))) return collision(peer)
    if (peer === this.#components.self) return undefined
    const key = `${peer} ${end}`
    let probe = this.#probes.get(key)
    if (probe === undefined) {
      probe = this.#probe(send, history.epochOf(claim.at), end)
        .catch((error: MeshError) => error)
        .finally(() => this.#probes.delete(key))
      this.#probes.set(key, probe)
    }
    return probe
  }

  /**
   * Takes the collided number from a message. Returns true if the message has a new number and may be sent again.
   * Returns false if it must become a dead letter, because it is exactly-once and may have been handled.
   */
  resolve(send: TrackedSend): boolean {
    const { numbers } = this.#components
    const { claim, peer } = send.numbering
    if (claim === undefined || !numbers.supersede(peer, claim)) return false
    const safe = send.boundTo === undefined || wasSentOnce(claim)
    numbers.abandon(send.numbering)
    send.numbering.assign(safe ? numbers.for(peer).take() : undefined, safe ? peer : '')
    this.#renumbered.add(send)
    return safe
  }

  /** Sends a number that this store never used. A receiver that knows it has heard from another copy. */
  async #probe(send: TrackedSend, epoch: number, unused: number | undefined): Promise<MeshError | undefined> {
    const { messageBuilder, links, paths, pointToPoint, numbers } = this.#components
    const { template } = send
    const { peer } = send.numbering
    const { attributes, lane, securitySpec, timeout } = template
    const draft = new Draft({
      source: attributes.source,
      type: attributes.type,
      lineage: messageBuilder.lineage,
      routing: { pattern: 'point-to-point', target: template.name, instance: PROBE_INSTANCE },
      guarantee: { mode: 'at-least-once', timeout }
    })
    messageBuilder.stamp(draft, draft.attributes)
    messageBuilder.encode(draft, null)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), securitySpec)
    messageBuilder.fit(draft, link)
    const allocator = numbers.for(peer)
    // Holding the number keeps this node's own floor from passing it while the probe is in flight.
    const held = unused === undefined ? allocator.take() : allocator.restore(unused)
    const { promise, resolve } = Promise.withResolvers<MeshError | undefined>()
    const known = (): void => resolve(collision(peer))
    const failed = (error: unknown): void => {
      const isUnused = error instanceof RemoteError && error.code !== 'ERR_FENCED' && !INCONCLUSIVE.has(error.code)
      resolve(isUnused ? undefined : (error as MeshError))
    }
    try {
      const position = { epoch, number: held.at, floor: 1 }
      pointToPoint.track(link, draft, 1, { timeout, acknowledged: known, recognised: known, failed }, position)
      return await promise
    } finally {
      allocator.settle(held)
    }
  }
}

function wasSentOnce(claim: Claim): boolean {
  return !claim.restored && claim.transmissions === 1
}

export function collision(peer: string): MeshError {
  return new MeshError(
    'ERR_FENCED',
    `${peer} has received messages from another copy of this data folder, or no longer has a record of this node. ` +
      'It cannot tell whether it handled this message. Check the receiver, then replay or drop the dead letter.'
  )
}
