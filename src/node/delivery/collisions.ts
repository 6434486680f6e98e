import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import type { Claim } from '../../core/delivery/numbering.ts'
import { Draft } from '../../runtime/delivery/composer.ts'
import type { Consignment } from './consignment.ts'
import type { Numbers } from './numbers.ts'
import type { SendingParts } from './sending.ts'

/** No agent has this instance id, so a probe never reaches a handler. */
const PROBE_INSTANCE = 'sequence-probe'
/** Refusals that a receiver gives without having found the probe's number unused. */
const INCONCLUSIVE = new Set(['ERR_STORAGE', 'ERR_CORRUPT'])

/**
 * Detects and resolves sequence number collisions. If another copy of the data folder has sent to a receiver, that
 * receiver may answer a new message as a duplicate or refuse its epoch. See `protocols/point-to-point`.
 */
export class Collisions {
  readonly #parts: SendingParts & { numbers: Numbers }
  /** Probes in flight, by peer and run. */
  readonly #probes = new Map<string, Promise<MeshError | undefined>>()
  readonly #renumbered = new WeakSet<Consignment>()

  constructor(parts: SendingParts & { numbers: Numbers }) {
    this.#parts = parts
  }

  /**
   * Checks a receiver's answer that the message is a duplicate. `done` gets no error if it is one, `ERR_FENCED` after a
   * collision, or the error that prevented the check.
   */
  check(consignment: Consignment, done: (error?: MeshError) => void): void {
    const verdict = this.#verdict(consignment)
    if (verdict instanceof Promise) void verdict.then(done)
    else done(verdict)
  }

  #verdict(consignment: Consignment): Promise<MeshError | undefined> | MeshError | undefined {
    const { claim, claimedAt: peer, member } = consignment
    if (claim === undefined || consignment.gone) return undefined
    const history = this.#parts.numbers.history(peer)
    const end = history.unverifiedEnd(claim.at)
    if (claim.restored && end === undefined) return undefined
    // A coordinated agent also recognises messages that another host has handled.
    const byNumberOnly = member?.coordinated === undefined && !this.#renumbered.has(consignment)
    if (history.isSuperseded(claim.at) || (byNumberOnly && wasSentOnce(claim))) return collision(peer)
    if (peer === this.#parts.self) return undefined
    const key = `${peer} ${end}`
    let probe = this.#probes.get(key)
    if (probe === undefined) {
      probe = this.#probe(consignment, history.epochOf(claim.at), end)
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
  resolve(consignment: Consignment): boolean {
    const { numbers } = this.#parts
    const { claim, claimedAt: peer, pin } = consignment
    if (claim === undefined || !numbers.supersede(peer, claim)) return false
    const safe = pin === undefined || wasSentOnce(claim)
    numbers.abandon(consignment)
    consignment.claim = safe ? numbers.for(peer).take() : undefined
    consignment.claimedAt = safe ? peer : ''
    this.#renumbered.add(consignment)
    return safe
  }

  /** Sends a number that this store never used. A receiver that knows it has heard from another copy. */
  async #probe(consignment: Consignment, epoch: number, unused: number | undefined): Promise<MeshError | undefined> {
    const { composer, links, paths, pointToPoint, numbers } = this.#parts
    const { claimedAt: peer, template } = consignment
    const { attributes, lane, safeguard, timeout } = template
    const draft = new Draft({
      source: attributes.source,
      type: attributes.type,
      lineage: composer.lineage,
      routing: { pattern: 'point-to-point', target: template.name, instance: PROBE_INSTANCE },
      guarantee: { mode: 'at-least-once', timeout }
    })
    composer.stamp(draft, draft.attributes)
    composer.encode(draft, null)
    const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), safeguard)
    composer.fit(draft, link)
    const numbering = numbers.for(peer)
    // Holding the number keeps this node's own floor from passing it while the probe is in flight.
    const held = unused === undefined ? numbering.take() : numbering.restore(unused)
    const { promise, resolve } = Promise.withResolvers<MeshError | undefined>()
    const known = (): void => resolve(collision(peer))
    const failed = (error: unknown): void => {
      const isUnused = error instanceof RemoteError && error.code !== 'ERR_FENCED' && !INCONCLUSIVE.has(error.code)
      resolve(isUnused ? undefined : (error as MeshError))
    }
    try {
      const place = { epoch, number: held.at, floor: 1 }
      pointToPoint.trackNumbered(link, draft, 1, place, { timeout, acknowledged: known, recognised: known, failed })
      return await promise
    } finally {
      numbering.settle(held)
    }
  }
}

function wasSentOnce(claim: Claim): boolean {
  return !claim.restored && claim.transmissions === 1
}

export function collision(peer: string): MeshError {
  return new MeshError(
    'ERR_FENCED',
    `${peer} has received messages from another copy of this data folder and cannot tell whether it handled this ` +
      'one. Check the receiver, then replay or drop the dead letter.'
  )
}
