/** A verified secure channel record. Supplies the security context and proof of each message in it. */

import type { Proven, WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { SecurityContext } from '../../../protocols/envelope/message/message.ts'
import { encodeProof } from '../../../protocols/proof/codec.ts'
import { HASH_BYTES } from '../../../protocols/proof/constants.ts'
import { leafOfMessage, statementOf } from '../../../protocols/proof/leaf.ts'
import { branchOf } from '../../../protocols/proof/tree.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import type { Session } from './session.ts'

/** A record's signature and the data that it covers. */
interface Signed {
  readonly context: Uint8Array
  readonly signature: Uint8Array
  readonly leaves: Buffer
}

export class VerifiedRecord implements Proven {
  readonly protection: number
  readonly #session: Session
  readonly #number: number
  readonly #time: number
  readonly #signed: Signed | undefined
  /** Offset of the last hash found. Lookups are usually sequential. */
  #last = 0

  /** `number` is the record's position on its channel. */
  constructor(session: Session, number: number, time: number, signed: Signed | undefined) {
    this.protection = session.protection
    this.#session = session
    this.#number = number
    this.#time = time
    this.#signed = signed
  }

  /** The agent's certificate. */
  get sender(): Session['peer'] {
    return this.#session.peer
  }

  of(message: WireMessage): SecurityContext {
    const { peer, transcript, protection } = this.#session
    const find = (): number => this.#indexOf(message)
    const prove = (at: number): Uint8Array | undefined => (at < 0 ? undefined : this.#proofOf(message, at))
    let proof: Uint8Array | undefined
    return {
      agent: peer.agent,
      key: peer.id,
      time: this.#time,
      nonce: `${Buffer.from(transcript).toString('base64url')}.${this.#number}`,
      // A message counts as signed only if its hash is among the signed leaves.
      get signed(): boolean {
        return find() >= 0
      },
      authenticated: true,
      encrypted: (protection & Protection.encrypted) !== 0,
      get proof(): Uint8Array | undefined {
        return (proof ??= prove(find()))
      }
    }
  }

  proves(message: WireMessage): boolean {
    return this.#indexOf(message) >= 0
  }

  /** Index of the message's hash among the signed leaves, or -1. */
  #indexOf(message: WireMessage): number {
    if (this.#signed === undefined) return -1
    const { leaves } = this.#signed
    const leaf = leafOfMessage(message.outgoing())
    let at = leaves.indexOf(leaf, this.#last)
    if (at < 0) at = leaves.indexOf(leaf)
    while (at >= 0 && at % HASH_BYTES !== 0) at = leaves.indexOf(leaf, at + 1)
    if (at < 0) return -1
    this.#last = at
    return at / HASH_BYTES
  }

  #proofOf(message: WireMessage, index: number): Uint8Array {
    const { leaves, context, signature } = this.#signed!
    const tree = { size: leaves.length / HASH_BYTES, index, branch: branchOf(leaves, index) }
    const { blob: certificate } = this.#session.peer
    return encodeProof({ certificate, context, signature, ...tree, statement: statementOf(message.outgoing()) })
  }
}
