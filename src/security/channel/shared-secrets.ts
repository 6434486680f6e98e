import type { Clock, RandomSource } from '../../base/ports.ts'
import { type Agreement, agree, agreed, SEED_BYTES } from '../keys/agreement.ts'
import type { KeyCertificate, OwnKey } from '../keys/types.ts'

/** ms for which two agents keep a secret. A guess: an hour is 1 ms of work for as many channels as there are. */
const EPOCH = 3_600_000
/** Pairs of agents that are kept in mind. */
const KEPT = 4_096
const INFO = Buffer.from('phoenix-mesh secure channel 1')

interface Kept<T> {
  readonly value: Promise<T>
  /** Monotonic ms. */
  readonly until: number
}

/** Secrets of pairs of agents: each is agreed once in an epoch, however many channels are protected by it. */
export class SharedSecrets {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #made = new Map<string, Kept<Agreement>>()
  readonly #found = new Map<string, Kept<Uint8Array>>()

  constructor(clock: Clock, rng: RandomSource) {
    this.#clock = clock
    this.#rng = rng
  }

  /** By whoever answers. */
  make(own: OwnKey, peer: KeyCertificate): Promise<Agreement> {
    const pair = `${own.certificate.id} ${peer.id}`
    const parts = { recipient: peer.agreement, sender: own.agreement, info: INFO }
    return this.#keep(this.#made, pair, () => agree({ ...parts, seed: this.#rng.bytes(SEED_BYTES) }))
  }

  /** By whoever opened the channel. */
  find(own: OwnKey, peer: KeyCertificate, enc: Uint8Array): Promise<Uint8Array> {
    const key = `${own.certificate.id} ${peer.id} ${Buffer.from(enc).toString('base64url')}`
    return this.#keep(this.#found, key, () => agreed(own.agreement, enc, INFO, peer.agreement))
  }

  #keep<T>(table: Map<string, Kept<T>>, key: string, make: () => Promise<T>): Promise<T> {
    const now = this.#clock.monotonic()
    const kept = table.get(key)
    if (kept !== undefined && now < kept.until) return kept.value
    table.delete(key)
    if (table.size >= KEPT) table.delete(table.keys().next().value!)
    const value = make()
    table.set(key, { value, until: now + EPOCH })
    value.catch(() => table.delete(key))
    return value
  }
}
