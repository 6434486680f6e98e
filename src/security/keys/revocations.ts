/** Verifies revocations and stores them, so that they survive a restart. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Revocation } from '../../../protocols/keys/messages.ts'
import { readRevocation, signRevocation } from '../../../protocols/keys/signed.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import { RetryingWriter } from '../../storage/store/retrying-writer.ts'
import type { Store } from '../../storage/types.ts'
import { expiryOf, RevocationList, type SignedRevocation } from './core/revocations.ts'
import { type HostKey, isSignedBy } from './host-key.ts'

export type FetchRole = (peer: string, via: string) => Promise<void> | undefined

export interface RevocationStoreComponents {
  readonly host: HostKey
  readonly clock: Clock
  readonly store: () => Store
  /** Whether one host may revoke keys of another. */
  readonly mayRevoke: (issuer: string, peer: string) => boolean
  /** Returns a promise while the role of an issuer is being fetched from the peer that sent its revocation. */
  readonly fetchRole?: FetchRole | undefined
  /** Receives the revocations that waited for their issuer's role. */
  readonly retry?: (blob: Uint8Array, from: string) => void
  /** Whether the host is in the local membership view. */
  readonly isMember: (peer: string) => boolean
  /** Called for each new revocation, local or remote. */
  readonly applied: (revocation: Revocation) => void
}

const PREFIX = 'keys/revoked/'
const NON_MEMBER_PREFIX = 'keys/revoked-themselves/'

/**
 * Rate of new revocations per peer. Each costs every node about 0.5 ms. The next comparison brings any excess again.
 */
const PEER_RATE = { burst: 1_024, perSecond: 4 } as const

export class RevocationStore {
  readonly #components: RevocationStoreComponents
  /** Only this class changes it. */
  readonly list = new RevocationList()
  readonly #quota: PeerQuota
  readonly #writer: RetryingWriter

  constructor(components: RevocationStoreComponents) {
    this.#components = components
    this.#quota = new PeerQuota(PEER_RATE, components.clock.monotonic())
    this.#writer = new RetryingWriter(components.store, components.clock)
  }

  async open(): Promise<void> {
    for (const prefix of [PREFIX, NON_MEMBER_PREFIX]) {
      for await (const [, blob] of this.#components.store().entries(prefix)) {
        this.list.add({ ...readRevocation(blob).claims, blob, isNonMember: prefix === NON_MEMBER_PREFIX }, () => {})
      }
    }
    this.expire()
  }

  /** Signs and applies a revocation. It stays in force if `stored` rejects, and the write is retried. */
  issue(revocation: Revocation): { blob: Uint8Array; stored: Promise<void> } {
    const blob = signRevocation(revocation, this.#components.host.sign)
    return { blob, stored: this.#add({ ...revocation, blob, isNonMember: false }) ?? this.#writer.flush() }
  }

  /**
   * Applies a peer's revocations and returns the new ones. Throws `ERR_MALFORMED`, or `ERR_UNTRUSTED` for a forgery,
   * which the peer should not have forwarded.
   */
  take(blobs: readonly Uint8Array[], from: string): Uint8Array[] {
    const { clock, isMember, mayRevoke, fetchRole, retry } = this.#components
    const now = clock.now()
    return blobs.filter((blob) => {
      const { claims, signer, input, signature } = readRevocation(blob)
      if (expiryOf(claims) <= now || this.list.knows(claims)) return false
      const isNonMember = claims.issuer === claims.peer && !isMember(claims.issuer)
      if ((isNonMember && !this.list.acceptsNonMembers) || !this.#quota.take(from, 1, clock.monotonic())) return false
      if (!isSignedBy(signer, input, signature))
        throw new MeshError('ERR_UNTRUSTED', 'The revocation has an invalid signature')
      const fetching = claims.issuer === claims.peer ? undefined : fetchRole?.(claims.issuer, from)
      void fetching?.then(() => retry?.(blob, from))
      if (fetching !== undefined || !mayRevoke(claims.issuer, claims.peer)) return false
      const isNew = this.#add({ ...claims, blob, isNonMember })
      isNew?.catch(() => {})
      return isNew !== undefined
    })
  }

  expire(): void {
    const expired = this.list.expire(this.#components.clock.now())
    this.#writer.write(expired.map((over) => ({ key: keyOf(over), value: undefined }))).catch(() => {})
  }

  stop(): void {
    this.#writer.stop()
  }

  /** Resolves once it is stored. Returns undefined if the list rejects it. */
  #add(revocation: SignedRevocation): Promise<void> | undefined {
    const changes: Change[] = [{ key: keyOf(revocation), value: revocation.blob }]
    const drop = (dropped: SignedRevocation): void => void changes.unshift({ key: keyOf(dropped), value: undefined })
    if (!this.list.add(revocation, drop)) return undefined
    this.#components.applied(revocation)
    return this.#writer.write(changes)
  }
}

function keyOf({ issuer, peer, key, isNonMember }: SignedRevocation): string {
  return `${isNonMember ? NON_MEMBER_PREFIX : PREFIX}${issuer}/${peer}/${key ?? ''}`
}
