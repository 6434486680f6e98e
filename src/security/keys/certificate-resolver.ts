/** Finds and validates the certificates of remote agents: from the cache, from membership, or by asking their host. */

import type { MeshError } from '../../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../../protocols/keys/constants.ts'
import { abortable } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import { openCertificate, untrusted } from './certificate.ts'
import { CertificateCache } from './certificate-cache.ts'
import type { KeyEvent } from './events.ts'
import type { FindOptions, KeyCertificate } from './types.ts'

export interface CertificateResolverComponents {
  readonly clock: Clock
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
  readonly membership: Pick<Membership, 'member'>
  readonly isRevoked: (peer: string, key: string) => boolean
  /** Fetches a certificate; see `KeysExchange.ask`. */
  readonly ask: (peer: string, agent: string, key: string | undefined) => Promise<Uint8Array | undefined>
  /** Called for a new, early or expired certificate, to compare clocks and revocations with its host. */
  readonly doubtful: (peer: string) => void
  readonly counters: Pick<Counters, 'keysRefused'>
  readonly coalescer: Coalescer
  readonly emit: (event: KeyEvent) => void
}

export class CertificateResolver {
  readonly #components: CertificateResolverComponents
  readonly #known: CertificateCache
  readonly #finding = new Map<string, Promise<KeyCertificate>>()

  constructor(components: CertificateResolverComponents) {
    this.#components = components
    this.#known = new CertificateCache(components.clock)
  }

  /** Verifies and caches a certificate. Reports and throws `ERR_UNTRUSTED` if it is invalid. */
  admit(blob: Uint8Array, mayHaveExpired = false): KeyCertificate {
    try {
      const certificate = openCertificate(blob, (id) => this.#known.get(id))
      const reason = this.#refusal(certificate)
      if (reason === undefined || (reason === 'expired' && mayHaveExpired)) return this.#learn(certificate)
      if (reason !== 'revoked') this.#components.doubtful(certificate.peer)
      throw refused(certificate, reason)
    } catch (error) {
      this.#report(error as MeshError)
      throw error
    }
  }

  /** Returns a cached certificate if it is still valid. */
  get(id: string): KeyCertificate | undefined {
    const certificate = this.#known.get(id)
    return certificate !== undefined && this.isGood(certificate) ? certificate : undefined
  }

  /** Returns a cached certificate even if it has expired. */
  cached(id: string): KeyCertificate | undefined {
    return this.#known.get(id)
  }

  /** Independent of the cache, so that eviction cannot invalidate a certificate in use. */
  isGood(certificate: KeyCertificate): boolean {
    return this.#refusal(certificate) === undefined
  }

  async find(peer: string, agent: string, { signal, key }: FindOptions): Promise<KeyCertificate> {
    const known = key === undefined ? this.#newest(peer, agent) : this.get(key)
    if (known?.peer === peer && known.agent === agent) return known
    return abortable(this.#search(peer, agent, key), signal)
  }

  /** Makes the next lookup fetch the agent's newer certificate. */
  outdate(peer: string, agent: string): void {
    this.#known.outdate(peer, agent)
  }

  /**
   * Evicts a revoked key, or all of a host's keys. Others are not revalidated, because peers can trigger this at will.
   */
  forget(peer: string, key: string | undefined): void {
    this.#known.remove(peer, key)
  }

  #report({ message, details }: MeshError): void {
    const { counters, coalescer, emit } = this.#components
    counters.keysRefused++
    coalescer.note(`key-refused ${details?.reason} ${details?.peer}`, 0, (count) => {
      emit({ kind: 'key-refused', message, count, ...details })
    })
  }

  /** The newest cached certificate, unless it is due for renewal. */
  #newest(peer: string, agent: string): KeyCertificate | undefined {
    const newest = this.#known.newest(peer, agent)
    return newest !== undefined && this.#components.clock.now() < newest.renewal ? this.get(newest.id) : undefined
  }

  /** Concurrent lookups share one request. */
  #search(peer: string, agent: string, key: string | undefined): Promise<KeyCertificate> {
    const wanted = `${peer} ${key ?? ''} ${agent}`
    let finding = this.#finding.get(wanted)
    if (finding === undefined) {
      finding = this.#ask(peer, agent, key).finally(() => this.#finding.delete(wanted))
      this.#finding.set(wanted, finding)
    }
    return finding
  }

  async #ask(peer: string, agent: string, key: string | undefined): Promise<KeyCertificate> {
    const announced = this.#announced(peer, agent, key)
    if (announced !== undefined) return announced
    const former = this.#known.newest(peer, agent)
    try {
      const blob = await this.#components.ask(peer, agent, key)
      if (blob === undefined) throw untrusted(`${peer} has no such key for agent ${agent}`, { peer, agent, key })
      return this.#admitOf(peer, agent, blob)
    } catch (error) {
      // Fall back to a certificate that is due for renewal but still valid.
      const last = former === undefined || key !== undefined ? undefined : this.get(former.id)
      if (last === undefined) throw error
      return last
    }
  }

  /** The certificate in the host's membership entry, if it is the one requested. */
  #announced(peer: string, agent: string, key: string | undefined): KeyCertificate | undefined {
    const blob = this.#components.membership.member(peer)?.entries.get(ENTRY_PREFIX + agent)?.value
    if (!(blob instanceof Uint8Array)) return undefined
    try {
      const certificate = this.#admitOf(peer, agent, blob)
      const fits = key === undefined ? this.#components.clock.now() < certificate.renewal : certificate.id === key
      return fits ? certificate : undefined
    } catch {
      return undefined
    }
  }

  #admitOf(peer: string, agent: string, blob: Uint8Array): KeyCertificate {
    const certificate = this.admit(blob)
    if (certificate.peer === peer && certificate.agent === agent) return certificate
    throw untrusted(`${peer} sent the certificate of another agent for ${agent}`, { peer, agent })
  }

  #learn(certificate: KeyCertificate): KeyCertificate {
    if (this.#known.get(certificate.id) === undefined) {
      this.#known.add(certificate)
      this.#components.doubtful(certificate.peer)
    }
    return certificate
  }

  #refusal({ id, peer, from, until }: KeyCertificate): KeyRefusal | undefined {
    const { clock, clockSkew, isRevoked } = this.#components
    const now = clock.now()
    if (isRevoked(peer, id)) return 'revoked'
    if (now < from - clockSkew) return 'early'
    return now >= until + clockSkew ? 'expired' : undefined
  }
}

type KeyRefusal = 'early' | 'expired' | 'revoked'

const REFUSALS: Readonly<Record<KeyRefusal, string>> = {
  early: "is not yet valid: check both hosts' clocks",
  expired: 'has expired',
  revoked: 'was revoked'
}

function refused({ id, peer, agent }: KeyCertificate, reason: KeyRefusal): MeshError {
  return untrusted(`the key ${id} of ${agent} ${REFUSALS[reason]}`, { reason, peer, agent, key: id })
}
