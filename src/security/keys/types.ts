import type { KeyObject } from 'node:crypto'
import type { WaitOptions } from '../../base/ports.ts'

/** What others know of an agent's keys: its host vouches for them. */
export interface KeyCertificate {
  /** What the wire calls it: base64url of the first 16 bytes of the SHA-256 of its holder and its public keys. */
  readonly id: string
  /** PeerId of the host that signed it. */
  readonly peer: string
  readonly agent: string
  readonly algorithm: 'ed25519' | 'p256'
  /** What its signatures are checked with: see `verifies`. */
  readonly verification: KeyObject
  /** X25519, 32 bytes: what is sealed for the agent with HPKE (RFC 9180). */
  readonly agreement: Uint8Array
  /** Wall-clock ms from which and until which it is good. */
  readonly from: number
  readonly until: number
  /** Wall-clock ms at which its host takes another into use: whoever seals asks for that from then on. */
  readonly renewal: number
  /** As it travels, signed by the host. */
  readonly blob: Uint8Array
}

export interface OwnKey {
  readonly certificate: KeyCertificate
  sign(bytes: Uint8Array): Uint8Array
  /** X25519, for HPKE as recipient and as authenticated sender. */
  readonly agreement: KeyObject
}

export interface FindOptions extends WaitOptions {
  /** What a message names that was signed before a rotation. */
  readonly key?: string | undefined
}

export interface Keys {
  /** The key that an agent of this node uses now: made on first use. */
  own(agent: string): OwnKey
  /** One of ours that is good still, by its certificate's id: what was sealed before a rotation is opened with it. */
  ownById(id: string): OwnKey | undefined
  /** Takes a certificate that came from anywhere. Rejects with `ERR_UNTRUSTED`: forged, over, not begun, revoked. */
  admit(blob: Uint8Array): Promise<KeyCertificate>
  /** One that was admitted lately and is good now. */
  byId(id: string): KeyCertificate | undefined
  /** Whether one that was admitted, however long ago, is good now. */
  isGood(certificate: KeyCertificate): boolean
  /**
   * The newest of an agent on a host, or that of the id `key`, asked of that host where it is not known. Rejects with `ERR_UNTRUSTED`,
   * `ERR_PEER_UNREACHABLE`, `ERR_TIMEOUT`.
   */
  of(peer: string, agent: string, options?: FindOptions): Promise<KeyCertificate>
}
