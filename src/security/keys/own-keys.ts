/** The keys of local agents: created on first use, rotated on schedule and kept until they expire. */

import type { SigningAlgorithm } from '../../../protocols/keys/messages.ts'
import type { Clock, RandomSource, Timer } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import { KeyRing, leadOf, type RotationOptions, type Validity, validityFrom } from './core/key-ring.ts'
import { DormantKeys } from './dormant-keys.ts'
import type { HostKey } from './host-key.ts'
import { createPair, type KeyPair, SECRET_BYTES } from './key-pair.ts'
import type { KeyCertificate } from './types.ts'
import { KeyVault } from './vault.ts'

export interface OwnKeysComponents {
  readonly peer: string
  readonly host: HostKey
  readonly clock: Clock
  readonly rng: RandomSource
  readonly store: () => Store
  readonly options: RotationOptions & { readonly algorithm: SigningAlgorithm; readonly clockSkew: number }
  /** Whether the agent is registered. Only registered agents' keys are renewed. */
  readonly hosts: (agent: string) => boolean
  /** Publishes an agent's newest certificate, or withdraws it. */
  readonly announce: (agent: string, blob: Uint8Array | undefined) => void
  /** Receives the public half of a key just before the private half is deleted. */
  readonly expired: (certificate: KeyCertificate) => void
}

interface Held {
  readonly ring: KeyRing<KeyPair>
  /** The key last announced to the mesh. */
  announced: KeyPair | undefined
}

export class OwnKeys {
  readonly #components: OwnKeysComponents
  readonly #vault: KeyVault
  readonly #held = new Map<string, Held>()
  readonly #byId = new Map<string, KeyPair>()
  /** An agent's keys are either all here or all in `#held`. */
  readonly #dormant = new DormantKeys()
  #stored: Promise<unknown> = Promise.resolve()
  #timer: Timer | undefined
  #stopped = false

  constructor(components: OwnKeysComponents) {
    this.#components = components
    this.#vault = new KeyVault(components.host, components.rng, components.store, components.clock)
  }

  /** Loads the keys stored by earlier runs. */
  async open(): Promise<void> {
    const now = this.#components.clock.now()
    const expired: KeyCertificate[] = []
    for await (const { agent, algorithm, secret, from, use, renewal, until } of this.#vault.kept()) {
      const pair = this.#pair({ agent, algorithm }, secret, { from, use, renewal, until })
      if (this.#isExpired(pair, now)) expired.push(pair.certificate)
      else this.#hold(agent, pair)
    }
    for (const certificate of expired) this.#components.expired(certificate)
    this.#vault.forget(expired.map(({ id }) => id))
    this.#scheduleMaintenance()
  }

  /** Resolves when all pending writes have settled. A key whose write failed exists only in memory until a retry. */
  async stored(): Promise<void> {
    await this.#stored
  }

  current(agent: string): KeyPair {
    const now = this.#components.clock.now()
    const held = this.#activate(agent)
    const pair = held?.ring.current(now)
    if (
      pair === undefined ||
      now >= pair.renewal ||
      pair.certificate.algorithm !== this.#components.options.algorithm
    ) {
      return this.#make(agent, now)
    }
    if (held!.announced === undefined) this.#announce(agent, held!)
    return pair
  }

  byId(id: string): KeyPair | undefined {
    const pair = this.held(id)
    return pair === undefined || this.#isExpired(pair, this.#components.clock.now()) ? undefined : pair
  }

  /** Like `byId`, but also finds an expired key that has not been deleted yet. */
  held(id: string): KeyPair | undefined {
    const closed = this.#dormant.agentOf(id)
    if (closed !== undefined) this.#activate(closed)
    return this.#byId.get(id)
  }

  good(): KeyPair[] {
    for (const agent of this.#dormant.agents()) this.#activate(agent)
    const now = this.#components.clock.now()
    return [...this.#byId.values()].filter((pair) => !this.#isExpired(pair, now))
  }

  inUse(agent: string): KeyPair | undefined {
    return this.#activate(agent)?.ring.current(this.#components.clock.now())
  }

  /**
   * Creates a successor that is used once its announcement has had time to spread. The old key stays valid until
   * expiry.
   */
  rotate(agent: string): KeyPair {
    const now = this.#components.clock.now()
    return this.#make(agent, now, now + (this.#activate(agent) !== undefined ? leadOf(this.#components.options) : 0))
  }

  /** Drops a revoked key and replaces it at once. */
  replace(pair: KeyPair): void {
    const { agent } = pair.certificate
    this.#remove(pair)
    if (this.#components.hosts(agent)) this.current(agent)
  }

  #remove(pair: KeyPair): void {
    const { id, agent } = pair.certificate
    this.#byId.delete(id)
    this.#vault.forget([id])
    const held = this.#held.get(agent)
    if (held === undefined) return
    held.ring.remove(pair)
    if (held.announced === pair) this.#announce(agent, held)
    if (held.ring.empty) this.#held.delete(agent)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#vault.stop()
  }

  #make(agent: string, now: number, use = now): KeyPair {
    const { rng, options } = this.#components
    const { algorithm } = options
    const pair = this.#pair({ agent, algorithm }, rng.bytes(2 * SECRET_BYTES), validityFrom(now, use, options))
    const held = this.#hold(agent, pair)
    const kept = this.#vault.keep(pair.certificate.id, { agent, algorithm, ...pair })
    // The results are discarded, since each would otherwise hold all earlier ones.
    this.#stored = Promise.allSettled([this.#stored, kept]).then(() => {})
    this.#announce(agent, held)
    this.#scheduleMaintenance()
    return pair
  }

  #pair(holder: { agent: string; algorithm: SigningAlgorithm }, secret: Uint8Array, term: Validity): KeyPair {
    const { host, peer } = this.#components
    return createPair(host, { peer, ...holder }, secret, term)
  }

  /** Returns the keys of an agent, deriving them again if they are dormant. */
  #activate(agent: string): Held | undefined {
    let held = this.#held.get(agent)
    if (held !== undefined) return held
    for (const { algorithm, secret, from, use, renewal, until } of this.#dormant.take(agent)) {
      held = this.#hold(agent, this.#pair({ agent, algorithm }, secret, { from, use, renewal, until }))
    }
    return held
  }

  #deactivate(agent: string, { ring }: Held): void {
    this.#dormant.put(agent, [...ring])
    for (const { certificate } of ring) this.#byId.delete(certificate.id)
    this.#held.delete(agent)
  }

  #hold(agent: string, pair: KeyPair): Held {
    let held = this.#held.get(agent)
    if (held === undefined) this.#held.set(agent, (held = { ring: new KeyRing(), announced: undefined }))
    held.ring.add(pair)
    this.#byId.set(pair.certificate.id, pair)
    return held
  }

  #announce(agent: string, held: Held): void {
    const { newest } = held.ring
    if (held.announced === newest) return
    held.announced = newest
    this.#components.announce(agent, newest?.certificate.blob)
  }

  #isExpired({ until }: Validity, now: number): boolean {
    return now >= until + this.#components.options.clockSkew
  }

  // ---- renewal -----------------------------------------------------------------------------------------------------

  #scheduleMaintenance(): void {
    if (this.#timer !== undefined || this.#stopped || (this.#held.size === 0 && this.#dormant.empty)) return
    const { clock, options } = this.#components
    this.#timer = clock.after(leadOf(options) / 2, () => {
      this.#timer = undefined
      this.#maintain()
      this.#scheduleMaintenance()
    })
  }

  #maintain(): void {
    const { clock, options, hosts } = this.#components
    const now = clock.now()
    for (const agent of this.#dormant.agentsWith((key) => hosts(key.agent) || this.#isExpired(key, now))) {
      this.#activate(agent)
    }
    for (const [agent, held] of [...this.#held]) {
      for (const pair of [...held.ring].filter((one) => this.#isExpired(one, now))) {
        this.#components.expired(pair.certificate)
        this.#remove(pair)
      }
      if (hosts(agent)) {
        const use = held.ring.successorDue(now, options)
        if (use !== undefined) this.#make(agent, now, use)
      } else if (held.announced !== undefined) {
        held.announced = undefined
        this.#components.announce(agent, undefined)
      } else if (!held.ring.empty) {
        this.#deactivate(agent, held)
      }
    }
  }
}
