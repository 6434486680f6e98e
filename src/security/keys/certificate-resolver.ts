import type { MeshError } from '../../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../../protocols/keys/constants.ts'
import { abortable } from '../../base/abortable.ts'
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
  /** ms by which clocks may differ. */
  readonly clockSkew: number
  readonly membership: Pick<Membership, 'member'>
  readonly isRevoked: (peer: string, key: string) => boolean
  /** Asks a host: see `KeysExchange.ask`. */
  readonly ask: (peer: string, agent: string, key: string | undefined) => Promise<Uint8Array | undefined>
  /** Told where a certificate is the first of its kind, or its times do not fit our clock. */
  readonly doubtful: (peer: string) => void
  readonly counters: Pick<Counters, 'keysRefused'>
  readonly coalescer: Coalescer
  readonly emit: (event: KeyEvent) => void
}

/** Keys of agents on other hosts: which are good, and where they are found. */
export class CertificateResolver {
  readonly #components: CertificateResolverComponents
  readonly #known: CertificateCache
  readonly #finding = new Map<string, Promise<KeyCertificate>>()

  constructor(components: CertificateResolverComponents) {
    this.#components = components
    this.#known = new CertificateCache(components.clock)
  }

  /** Throws `ERR_UNTRUSTED`, which is told. */
  admit(blob: Uint8Array): KeyCertificate {
    try {
      const certificate = openCertificate(blob, (id) => this.#known.get(id))
      const reason = this.#refusal(certificate)
      if (reason === undefined) return this.#learn(certificate)
      if (reason !== 'revoked') this.#components.doubtful(certificate.peer)
      throw refused(certificate, reason)
    } catch (error) {
      this.#tell(error as MeshError)
      throw error
    }
  }

  /** One that was admitted lately and is good. */
  get(id: string): KeyCertificate | undefined {
    const certificate = this.#known.get(id)
    return certificate !== undefined && this.isGood(certificate) ? certificate : undefined
  }

  /** Whoever holds one need not care what is remembered here: others could push it out. */
  isGood(certificate: KeyCertificate): boolean {
    return this.#refusal(certificate) === undefined
  }

  async find(peer: string, agent: string, { signal, key }: FindOptions): Promise<KeyCertificate> {
    const known = key === undefined ? this.#newest(peer, agent) : this.get(key)
    if (known?.peer === peer && known.agent === agent) return known
    return abortable(this.#search(peer, agent, key), signal)
  }

  /** There is a newer one: the next who asks gets that. */
  outdate(peer: string, agent: string): void {
    this.#known.outdate(peer, agent)
  }

  /** A key was revoked; `key` undefined: all of that host. Looks at no others: whoever is revoked chooses how often that is. */
  forget(peer: string, key: string | undefined): void {
    this.#known.remove(peer, key)
  }

  #tell({ message, details }: MeshError): void {
    const { counters, coalescer, emit } = this.#components
    counters.keysRefused++
    coalescer.note(`key-refused ${details?.reason} ${details?.peer}`, 0, (count) => {
      emit({ kind: 'key-refused', message, count, ...details })
    })
  }

  /** One that its host uses still. */
  #newest(peer: string, agent: string): KeyCertificate | undefined {
    const newest = this.#known.newest(peer, agent)
    return newest !== undefined && this.#components.clock.now() < newest.renewal ? this.get(newest.id) : undefined
  }

  /** However many wait for it, it is asked for once. */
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
      if (blob === undefined) throw untrusted(`${peer} vouches for no such key of ${agent}`, { peer, agent, key })
      return this.#admitOf(peer, agent, blob)
    } catch (error) {
      // One that its host would have replaced by now is better than none, as long as it is good.
      const last = former === undefined || key !== undefined ? undefined : this.get(former.id)
      if (last === undefined) throw error
      return last
    }
  }

  /** What the host has told the mesh, where that is what is wanted. */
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
    throw untrusted(`${peer} shows the certificate of another agent as that of ${agent}`, { peer, agent })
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
    if (now < from - clockSkew) return 'early'
    if (now >= until + clockSkew) return 'expired'
    return isRevoked(peer, id) ? 'revoked' : undefined
  }
}

type KeyRefusal = 'early' | 'expired' | 'revoked'

const REFUSALS: Readonly<Record<KeyRefusal, string>> = {
  early: 'has not begun: look at the clocks',
  expired: 'is over',
  revoked: 'was revoked'
}

function refused({ id, peer, agent }: KeyCertificate, reason: KeyRefusal): MeshError {
  return untrusted(`the key ${id} of ${agent} ${REFUSALS[reason]}`, { reason, peer, agent, key: id })
}
