/** Caches the shared secret of each pair of agents, so that their channels need one key agreement per hour. */

import { WorkingSetCache } from '../../base/core/collections/working-set-cache.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { type Agreement, agree, agreed, SEED_BYTES } from '../keys/agreement.ts'
import type { KeyCertificate, OwnKey } from '../keys/types.ts'

const SECRET_TTL_MS = 3_600_000
const MAX_PAIRS = 4_096
const INFO = Buffer.from('phoenix-mesh secure channel 1')

interface CacheEntry<T> {
  readonly value: Promise<T>
  /** Monotonic ms. */
  readonly until: number
}

export class SharedSecrets {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #made = new WorkingSetCache<CacheEntry<Agreement>>(MAX_PAIRS)
  readonly #found = new WorkingSetCache<CacheEntry<Uint8Array>>(MAX_PAIRS)

  constructor(clock: Clock, rng: RandomSource) {
    this.#clock = clock
    this.#rng = rng
  }

  /** The responder's side. */
  make(own: OwnKey, peer: KeyCertificate): Promise<Agreement> {
    const pair = `${own.certificate.id} ${peer.id}`
    const parts = { recipient: peer.agreement, sender: own.agreement, info: INFO }
    return this.#cached(this.#made, pair, () => agree({ ...parts, seed: this.#rng.bytes(SEED_BYTES) }))
  }

  /** The initiator's side. */
  find(own: OwnKey, peer: KeyCertificate, enc: Uint8Array): Promise<Uint8Array> {
    const key = `${own.certificate.id} ${peer.id} ${Buffer.from(enc).toString('base64url')}`
    return this.#cached(this.#found, key, () => agreed(own.agreement, enc, INFO, peer.agreement))
  }

  #cached<T>(table: WorkingSetCache<CacheEntry<T>>, key: string, make: () => Promise<T>): Promise<T> {
    const now = this.#clock.monotonic()
    const kept = table.get(key)
    if (kept !== undefined && now < kept.until) return kept.value
    table.delete(key)
    const value = make()
    table.set(key, { value, until: now + SECRET_TTL_MS })
    value.catch(() => table.delete(key))
    return value
  }
}
