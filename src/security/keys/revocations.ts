import { MeshError } from '../../../protocols/errors.ts'
import type { Revocation } from '../../../protocols/keys/messages.ts'
import { readRevocation, signRevocation } from '../../../protocols/keys/signed.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import type { Store } from '../../storage/types.ts'
import { RevocationList, type SignedRevocation } from './core/revocations.ts'
import { type HostKey, isSignedBy } from './host-key.ts'

export interface RevocationStoreComponents {
  readonly host: HostKey
  readonly clock: Clock
  readonly store: () => Store
  /** Whether one host may revoke keys of another. */
  readonly mayRevoke: (issuer: string, peer: string) => boolean
  /** Whether a host is in the mesh, as far as this one knows. */
  readonly isMember: (peer: string) => boolean
  /** One that is new here, whoever said it. */
  readonly applied: (revocation: Revocation) => void
}

const PREFIX = 'keys/revoked/'
const OF_STRANGERS = 'keys/revoked-themselves/'

/**
 * New revocations that one peer may tell of: a burst, and as many each second. To check one and keep it takes 0.5 ms, here and on each node that hears of
 * it from us, and its author next to nothing. A guess: what is beyond comes again with the next comparison.
 */
const TOLD = { burst: 1_024, perSecond: 4 } as const

/** What was revoked, as this node has checked it: on disk, so that a restart lets nothing in again. */
export class RevocationStore {
  readonly #components: RevocationStoreComponents
  readonly #list = new RevocationList()
  readonly #told: PeerQuota

  constructor(components: RevocationStoreComponents) {
    this.#components = components
    this.#told = new PeerQuota(TOLD, components.clock.monotonic())
  }

  get size(): number {
    return this.#list.size
  }

  get fingerprint(): number {
    return this.#list.fingerprint
  }

  get blobs(): Uint8Array[] {
    return [...this.#list].map(({ blob }) => blob)
  }

  [Symbol.iterator](): Iterator<Revocation> {
    return this.#list[Symbol.iterator]()
  }

  has(peer: string, key?: string): boolean {
    return this.#list.has(peer, key)
  }

  async open(): Promise<void> {
    for (const prefix of [PREFIX, OF_STRANGERS]) {
      for await (const [, blob] of this.#components.store().entries(prefix)) {
        this.#list.add({ ...readRevocation(blob).said, blob, isStranger: prefix === OF_STRANGERS }, () => {})
      }
    }
    this.expire()
  }

  /** Resolves with what is to be told to others, once it is on disk. */
  async issue(revocation: Revocation): Promise<Uint8Array> {
    const blob = signRevocation(revocation, this.#components.host.sign)
    await this.#add({ ...revocation, blob, isStranger: false })
    return blob
  }

  /**
   * Takes what the peer `from` told and returns what of it was new. Throws `ERR_MALFORMED`, and `ERR_UNTRUSTED` for what its issuer did not
   * sign: who passes that on did not check it.
   */
  take(blobs: readonly Uint8Array[], from: string): Uint8Array[] {
    const { clock, isMember, mayRevoke } = this.#components
    const now = clock.now()
    return blobs.filter((blob) => {
      const { said, signer, input, signature } = readRevocation(blob)
      if (said.until <= now || this.#list.knows(said)) return false
      const isStranger = said.issuer === said.peer && !isMember(said.issuer)
      if ((isStranger && !this.#list.hearsStrangers) || !this.#told.take(from, 1, clock.monotonic())) return false
      if (!isSignedBy(signer, input, signature)) throw new MeshError('ERR_UNTRUSTED', 'a revocation that is forged')
      if (!mayRevoke(said.issuer, said.peer)) return false
      const isNew = this.#add({ ...said, blob, isStranger })
      isNew?.catch(() => {})
      return isNew !== undefined
    })
  }

  expire(): void {
    this.#write(this.#list.expire(this.#components.clock.now()).map((over) => ({ key: keyOf(over), value: undefined })))
  }

  /** Resolves once it is on disk; undefined where it is not taken. */
  #add(revocation: SignedRevocation): Promise<void> | undefined {
    const changes: Change[] = [{ key: keyOf(revocation), value: revocation.blob }]
    const drop = (dropped: SignedRevocation): void => void changes.unshift({ key: keyOf(dropped), value: undefined })
    if (!this.#list.add(revocation, drop)) return undefined
    this.#components.applied(revocation)
    return this.#components.store().write(changes)
  }

  #write(changes: Change[]): void {
    if (changes.length > 0) this.#components.store().writeLater(changes)
  }
}

function keyOf({ issuer, peer, key, isStranger }: SignedRevocation): string {
  return `${isStranger ? OF_STRANGERS : PREFIX}${issuer}/${peer}/${key ?? ''}`
}
