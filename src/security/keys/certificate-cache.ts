/** Cache of remote agents' verified certificates. */

import { GenerationalCache } from '../../base/core/collections/generational-cache.ts'
import type { Clock } from '../../base/ports.ts'
import { reopenCertificate } from './certificate.ts'
import type { KeyCertificate } from './types.ts'

/** Beyond this many, the oldest certificate is evicted. It is fetched again if it is needed. */
const MAX_CERTIFICATES = 10_000
const PARSED_LIFETIME_MS = 60_000

/**
 * Bounded FIFO cache of verified certificates of other hosts' agents, by id and by holder.
 *
 * A certificate outlives its agent, because stored messages may still need it. Most are never used again, so they are
 * held encoded, and only recently used ones are also held parsed.
 */
export class CertificateCache {
  readonly #clock: Clock
  /** In order of admission. `blob` is Latin-1, which takes less memory than a typed array. */
  readonly #byId = new Map<string, { holder: string; blob: string }>()
  readonly #newestId = new Map<string, string>()
  readonly #parsed = new GenerationalCache<KeyCertificate>(PARSED_LIFETIME_MS, MAX_CERTIFICATES)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get(id: string): KeyCertificate | undefined {
    const known = this.#byId.get(id)
    if (known === undefined) return undefined
    return this.#parsed.get(id) ?? this.#cache(reopenCertificate(Buffer.from(known.blob, 'latin1')))
  }

  newest(peer: string, agent: string): KeyCertificate | undefined {
    const id = this.#newestId.get(holderOf(peer, agent))
    return id === undefined ? undefined : this.get(id)
  }

  add(certificate: KeyCertificate): void {
    const { id, peer, agent, from, blob } = certificate
    const holder = holderOf(peer, agent)
    this.#byId.delete(id)
    this.#byId.set(id, { holder, blob: Buffer.from(blob).toString('latin1') })
    this.#cache(certificate)
    const before = this.newest(peer, agent)
    if (before === undefined || before.from <= from) this.#newestId.set(holder, id)
    if (this.#byId.size > MAX_CERTIFICATES) this.#delete(this.#byId.keys().next().value!)
  }

  /** Removes one certificate of a host, or all of them if `id` is undefined. */
  remove(peer: string, id: string | undefined): void {
    const prefix = holderOf(peer, '')
    for (const candidate of id === undefined ? this.#byId.keys() : [id]) {
      if (this.#byId.get(candidate)?.holder.startsWith(prefix)) this.#delete(candidate)
    }
  }

  /** Records that the agent has a newer certificate, which has not been fetched yet. */
  outdate(peer: string, agent: string): void {
    this.#newestId.delete(holderOf(peer, agent))
  }

  #cache(certificate: KeyCertificate): KeyCertificate {
    this.#parsed.set(certificate.id, certificate, 1, this.#clock.monotonic())
    return certificate
  }

  #delete(id: string): void {
    const { holder } = this.#byId.get(id)!
    this.#byId.delete(id)
    if (this.#newestId.get(holder) === id) this.#newestId.delete(holder)
  }
}

function holderOf(peer: string, agent: string): string {
  return `${peer} ${agent}`
}
