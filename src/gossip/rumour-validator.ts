/** Validates incoming rumour packets. */

import { MeshError } from '../../protocols/errors.ts'
import type { SealedPacket } from '../../protocols/gossip/messages.ts'
import { openPacket, signatureInput } from '../../protocols/gossip/packet.ts'
import type { Clock, Host, Verdict } from '../base/ports.ts'
import type { Link } from '../links/types.ts'
import type { RefusalReason } from '../security/sealed/core/refusal.ts'

/** Limit on packets awaiting signature verification. Further packets are dropped and repaired later. */
const UNVERIFIED_BYTES = 8 * 2 ** 20

type Classification = 'new' | 'heard' | 'forged' | 'stale' | 'unverified'

export interface RumourValidatorComponents {
  host: Pick<Host, 'verify' | 'admits'>
  clock: Pick<Clock, 'now'>
  /** Tolerated clock skew in ms. */
  skew: number
  /** Whether the packet is a duplicate, as most are. */
  heard(packet: SealedPacket): boolean
  refused(peer: string, reason: RefusalReason): void
}

/** Accepts packets that are new, unexpired and signed by their origin. */
export class RumourValidator {
  readonly #c: RumourValidatorComponents
  #unverified = 0

  constructor(components: RumourValidatorComponents) {
    this.#c = components
  }

  /** Returns a valid broadcast packet, or the reason for rejecting it. Takes ownership of `bytes`. */
  async broadcast(bytes: Uint8Array): Promise<SealedPacket | Exclude<Verdict, 'genuine'>> {
    let packet: SealedPacket
    try {
      packet = openPacket(bytes)
    } catch {
      this.#c.refused('', 'malformed')
      return 'forged'
    }
    const classification = await this.#classify(packet)
    if (classification === 'new') return packet
    if (classification !== 'forged') return 'unproven'
    this.#c.refused(packet.origin, classification)
    return classification
  }

  /** Checks a packet from a repair. The peer must have verified it, so a forgery aborts the link. */
  async relayed(link: Link, packet: SealedPacket): Promise<Classification> {
    const classification = await this.#classify(packet, link.peer)
    if (classification === 'forged') {
      link.abort(
        new MeshError('ERR_PROTOCOL', `Peer ${link.peer} relayed a rumour that ${packet.origin} has not signed.`)
      )
    }
    return classification
  }

  /** A lower bound on the packet's age in ms, from its signed timestamp. It prevents replay of expired packets. */
  ageOf({ time }: SealedPacket): number {
    return this.#c.clock.now() - time - this.#c.skew
  }

  async #classify(packet: SealedPacket, via?: string): Promise<Classification> {
    const { host, heard, refused } = this.#c
    if (heard(packet)) return 'heard'
    const age = this.ageOf(packet)
    if (age < -2 * this.#c.skew || age >= packet.ttl) {
      refused(packet.origin, 'stale')
      return 'stale'
    }
    const { length } = packet.bytes
    if (this.#unverified + length > UNVERIFIED_BYTES) {
      refused(packet.origin, 'unverified')
      return 'unverified'
    }
    this.#unverified += length
    try {
      const { signed, signature } = openPacket(packet.bytes)
      if (!(await host.verify(packet.origin, signatureInput(signed), signature))) return 'forged'
      if (host.admits === undefined || (await host.admits(packet.origin, via))) return 'new'
      refused(packet.origin, 'uncertified')
      return 'unverified'
    } catch {
      // The origin is not a peer ID, or the signature is malformed.
      return 'forged'
    } finally {
      this.#unverified -= length
    }
  }
}
