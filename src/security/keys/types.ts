/** Agent keys, their certificates, and the interface of the key service. */

import type { KeyObject } from 'node:crypto'
import type { WaitOptions } from '../../base/ports.ts'

/** An agent's public keys, signed by its host. */
export interface KeyCertificate {
  /** The key id: base64url of the first 16 bytes of the SHA-256 of the holder and its public keys. */
  readonly id: string
  /** PeerId of the host that signed it. */
  readonly peer: string
  readonly agent: string
  readonly algorithm: 'ed25519' | 'p256'
  /** The public signing key; see `verifies`. */
  readonly verification: KeyObject
  /** The 32-byte X25519 public key for HPKE (RFC 9180). */
  readonly agreement: Uint8Array
  /** The validity period as Unix time in ms. */
  readonly from: number
  readonly until: number
  /** When the host switches to a successor, as Unix time in ms. Senders then fetch the new certificate. */
  readonly renewal: number
  /** The signed wire encoding. */
  readonly blob: Uint8Array
}

export interface OwnKey {
  readonly certificate: KeyCertificate
  sign(bytes: Uint8Array): Uint8Array
  /** X25519, for HPKE as recipient and as authenticated sender. */
  readonly agreement: KeyObject
}

export interface FindOptions extends WaitOptions {
  /** A specific key id, such as one from before a rotation. */
  readonly key?: string | undefined
}

export interface Keys {
  /** A local agent's current key, created on first use. */
  own(agent: string): OwnKey
  /** Any still valid local key, for opening data that was encrypted before a rotation. */
  ownById(id: string): OwnKey | undefined
  /**
   * Verifies and caches a certificate. Rejects with `ERR_UNTRUSTED` if it is forged, expired, not yet valid or revoked.
   */
  admit(blob: Uint8Array): Promise<KeyCertificate>
  /** A cached certificate, if it is still valid. */
  byId(id: string): KeyCertificate | undefined
  /** Whether a previously verified certificate is still valid, cached or not. */
  isGood(certificate: KeyCertificate): boolean
  /**
   * An agent's newest certificate, or the one with id `key`, fetched from its host if necessary. Rejects with
   * `ERR_UNTRUSTED`, `ERR_PEER_UNREACHABLE` or `ERR_TIMEOUT`.
   */
  of(peer: string, agent: string, options?: FindOptions): Promise<KeyCertificate>
}

/** What publications need in addition, because they are retained for longer than their keys are valid. */
export interface PublicationKeys extends Keys {
  /** Whether the host, or that key of one of its agents, is revoked. `key` is an id or its prefix. */
  isRevoked(peer: string, key?: string): boolean
  /** Like `admit`, but accepts an expired certificate. The caller must decide whether it applies. */
  admitExpired(blob: Uint8Array): KeyCertificate
  /** A local or recently used certificate. It may have expired. */
  cached(id: string): KeyCertificate | undefined
  /** A stored certificate. It may have expired. */
  archived(id: string): KeyCertificate | undefined
  /** Stores a certificate that has signed a publication, so that it outlives its key. */
  archive(certificate: KeyCertificate): void
  /** Resolves when the writes of all local keys have settled. */
  stored(): Promise<void>
}
