/** The key service: local agents' keys, remote agents' certificates, and the spread of revocations. */

import { MeshError } from '../../../protocols/errors.ts'
import { ENTRY_PREFIX, REVOCATION_MS } from '../../../protocols/keys/constants.ts'
import type { Revocation } from '../../../protocols/keys/messages.ts'
import type { Timer } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { MembershipEvent } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'
import { untrusted } from './certificate.ts'
import { type ArchiveSection, CertificateArchive } from './certificate-archive.ts'
import { CertificateResolver, type CertificateResolverComponents } from './certificate-resolver.ts'
import { expiryOf } from './core/revocations.ts'
import { KeysExchange } from './exchange.ts'
import { isHost } from './host-key.ts'
import { OwnKeys, type OwnKeysComponents } from './own-keys.ts'
import { type ProvenMessage, verifyProof } from './proof.ts'
import { type FetchRole, RevocationStore } from './revocations.ts'
import type { FindOptions, KeyCertificate, OwnKey, PublicationKeys } from './types.ts'

export interface KeysComponents
  extends Omit<OwnKeysComponents, 'peer' | 'announce' | 'expired'>,
    Pick<CertificateResolverComponents, 'counters' | 'coalescer' | 'emit'> {
  readonly links: Links
  readonly membership: Membership
  /** The maximum age of publication log entries, in ms. */
  readonly retention: number
  readonly isConnected: (peer: string) => boolean
  /** Whether a host may revoke another host's keys. It may always revoke its own. */
  readonly mayRevoke: (issuer: string, peer: string) => boolean
  readonly fetchRole?: FetchRole
  /** Disconnects a revoked host. */
  readonly hangUp: (peer: string) => void
}

/** Interval for comparing revocations with a random peer. New connections compare at once. */
const COMPARE_INTERVAL_MS = 30_000

export class KeysDriver implements PublicationKeys {
  readonly #components: KeysComponents
  readonly #self: string
  readonly #own: OwnKeys
  /** How long expired certificates and revocations are kept. They share it, so that revocations never end first. */
  readonly #keepMs: number
  readonly #archive: CertificateArchive
  readonly #others: CertificateResolver
  readonly #revocations: RevocationStore
  readonly #exchange: KeysExchange
  readonly #unsubscribe: () => void
  #timer: Timer | undefined
  #stopped = false

  constructor(components: KeysComponents) {
    const { clock, links, membership, store, hosts, emit } = components
    const { clockSkew } = components.options
    this.#components = components
    this.#self = membership.self.peer
    this.#keepMs = Math.max(REVOCATION_MS, components.retention)
    this.#archive = new CertificateArchive(store, clock, this.#keepMs)
    this.#own = new OwnKeys({
      ...components,
      peer: this.#self,
      announce: (agent, blob) => this.#announce(agent, blob),
      expired: (certificate) => this.#archiveIn('expired', certificate)
    })
    this.#revocations = new RevocationStore({
      ...components,
      mayRevoke: this.#mayRevoke,
      retry: (blob, from) => {
        if (!this.#stopped) this.#spread(this.#revocations.take([blob], from), from)
      },
      isMember: (peer) => membership.member(peer) !== undefined,
      applied: (revocation) => this.#apply(revocation)
    })
    this.#exchange = new KeysExchange({
      clock,
      clockSkew,
      links,
      certificate: async (agent, key) => {
        const own = key !== undefined ? this.ownById(key) : hosts(agent) ? this.own(agent) : undefined
        await this.#own.stored()
        return own?.certificate.blob
      },
      revocations: () => this.#revocations.list,
      revoked: (blobs, from) => this.#spread(this.#revocations.take(blobs, from), from),
      measured: (peer, offset) => {
        if (Math.abs(offset) > clockSkew) emit({ kind: 'clock-skew', peer, offset })
      }
    })
    this.#others = new CertificateResolver({
      ...components,
      clockSkew,
      isRevoked: (peer, key) => this.#revocations.list.has(peer, key),
      ask: (peer, agent, key) => this.#exchange.ask(peer, agent, key),
      doubtful: (peer) => {
        if (components.isConnected(peer)) this.#exchange.compare(peer)
      }
    })
    this.#unsubscribe = membership.subscribe((event) => this.#onMembership(event))
  }

  /** Loads stored keys and revocations. Call this before joining the mesh. */
  async open(): Promise<void> {
    await this.#revocations.open()
    await this.#archive.open()
    await this.#own.open()
    this.#compareLater()
  }

  stop(): void {
    this.#stopped = true
    this.#unsubscribe()
    this.#timer?.cancel()
    this.#archive.stop()
    this.#own.stop()
    this.#revocations.stop()
    this.#exchange.stop()
  }

  /** Disconnects a revoked host and returns false. */
  connected(peer: string): boolean {
    if (this.#revocations.list.size === 0) return true
    if (this.#revocations.list.has(peer)) {
      this.#components.hangUp(peer)
      return false
    }
    this.#exchange.compare(peer)
    return true
  }

  /** Measures a connected peer's clock. If it differs too much, both nodes emit `clock-skew`. */
  checkClock(peer: string): void {
    if (!this.#stopped && this.#components.isConnected(peer)) this.#exchange.checkClock(peer)
  }

  disconnected(peer: string): void {
    this.#exchange.disconnected(peer)
  }

  // ---- Keys --------------------------------------------------------------------------------------------------------

  own(agent: string): OwnKey {
    return this.#own.current(agent)
  }

  ownById(id: string): OwnKey | undefined {
    return this.#own.byId(id)
  }

  async admit(blob: Uint8Array): Promise<KeyCertificate> {
    return this.#others.admit(blob)
  }

  byId(id: string): KeyCertificate | undefined {
    return this.#others.get(id) ?? this.#own.byId(id)?.certificate
  }

  isGood(certificate: KeyCertificate): boolean {
    return this.#others.isGood(certificate)
  }

  async of(peer: string, agent: string, options: FindOptions = {}): Promise<KeyCertificate> {
    if (peer !== this.#self) return this.#others.find(peer, agent, options)
    const { key } = options
    const own = key === undefined ? this.own(agent) : this.ownById(key)
    if (own?.certificate.agent === agent) return own.certificate
    throw untrusted(`This node has no such key for agent ${agent}`, { peer, agent, key })
  }

  // ---- PublicationKeys ----

  isRevoked(peer: string, key?: string): boolean {
    return this.#revocations.list.has(peer, key)
  }

  admitExpired(blob: Uint8Array): KeyCertificate {
    return this.#others.admit(blob, true)
  }

  cached(id: string): KeyCertificate | undefined {
    return this.#others.cached(id) ?? this.#own.held(id)?.certificate
  }

  archived(id: string): KeyCertificate | undefined {
    return this.#archive.get(id)
  }

  archive(certificate: KeyCertificate): void {
    this.#archiveIn(certificate.peer === this.#self ? 'signing' : 'remote', certificate)
  }

  #archiveIn(section: ArchiveSection, certificate: KeyCertificate): void {
    if (!this.#stopped && !this.isRevoked(certificate.peer, certificate.id)) this.#archive.add(section, certificate)
  }

  stored(): Promise<void> {
    return this.#own.stored()
  }

  // ---- administration ----

  /** The valid certificates of local agents. */
  good(): KeyCertificate[] {
    return this.#own.good().map(({ certificate }) => certificate)
  }

  /** A local agent's current signing certificate, if it has one. */
  inUse(agent: string): KeyCertificate | undefined {
    return this.#own.inUse(agent)?.certificate
  }

  rotate(agent: string): KeyCertificate {
    return this.#own.rotate(agent).certificate
  }

  get hasRevoked(): boolean {
    return this.#revocations.list.size > 0
  }

  revoked(): Revocation[] {
    return Array.from(this.#revocations.list, (revocation) => ({ ...revocation, until: expiryOf(revocation) }))
  }

  /** Throws `ERR_UNTRUSTED`, `ERR_MALFORMED`. */
  verify(proof: Uint8Array): ProvenMessage {
    return verifyProof(proof, (peer, key) => this.#revocations.list.has(peer, key))
  }

  /** Revokes a valid or expired key by id, or a host by PeerId. Rejects with `ERR_FORBIDDEN` or `ERR_CONFIG`. */
  async revoke(keyOrPeer: string): Promise<Revocation> {
    const certificate = this.cached(keyOrPeer) ?? this.archived(keyOrPeer)
    if (certificate === undefined && !isHost(keyOrPeer)) {
      const message = `${keyOrPeer} is neither a PeerId nor the id of a key known to this node`
      throw new MeshError('ERR_CONFIG', message, { details: { key: 'key' } })
    }
    const peer = certificate?.peer ?? keyOrPeer
    if (!this.#mayRevoke(this.#self, peer)) {
      throw new MeshError('ERR_FORBIDDEN', `this node may not revoke keys of ${peer}`, { details: { peer } })
    }
    const { clock, options } = this.#components
    const at = Math.floor(clock.now())
    const until = this.#keepMs + (certificate === undefined ? at : Math.max(at, certificate.until + options.clockSkew))
    const revocation = { issuer: this.#self, peer, key: certificate?.id, at, until }
    const { blob, stored } = this.#revocations.issue(revocation)
    await stored.finally(() => this.#spread([blob]))
    return revocation
  }

  readonly #mayRevoke = (issuer: string, peer: string): boolean =>
    issuer === peer || this.#components.mayRevoke(issuer, peer)

  // ---- dissemination ----

  #announce(agent: string, blob: Uint8Array | undefined): void {
    const { membership } = this.#components
    if (blob === undefined) membership.delete(ENTRY_PREFIX + agent)
    else membership.set(ENTRY_PREFIX + agent, blob)
  }

  #onMembership(event: MembershipEvent): void {
    if (event.kind === 'member-up') {
      // An incarnation is normally the member's start time, so one in the future suggests a wrong clock.
      const { peer, incarnation } = event.member.record
      const now = this.#components.clock.now()
      if (incarnation - now > this.#components.options.clockSkew) this.checkClock(peer)
    }
    if (event.kind !== 'entry' || !event.entry.key.startsWith(ENTRY_PREFIX)) return
    this.#others.outdate(event.member.record.peer, event.entry.key.slice(ENTRY_PREFIX.length))
  }

  #apply({ issuer, peer, key }: Revocation): void {
    this.#others.forget(peer, key)
    if (key !== undefined) this.#archive.remove(peer, key)
    const own = key === undefined || peer !== this.#self ? undefined : this.#own.held(key)
    if (own !== undefined) this.#own.replace(own)
    if (key === undefined && peer !== this.#self) this.#components.hangUp(peer)
    this.#components.emit({ kind: 'key-revoked', peer, key, issuer })
    this.#compareLater()
  }

  #spread(blobs: readonly Uint8Array[], from?: string): void {
    if (blobs.length === 0) return
    for (const peer of this.#neighbours()) if (peer !== from) this.#exchange.sendRevocations(peer, blobs)
  }

  #neighbours(): string[] {
    const { membership, isConnected } = this.#components
    return Array.from(membership.members(), ({ record }) => record.peer).filter(isConnected)
  }

  /** Periodic anti-entropy, which repairs lost revocations. */
  #compareLater(): void {
    if (this.#timer !== undefined || this.#stopped || this.#revocations.list.size === 0) return
    const { clock, rng } = this.#components
    this.#timer = clock.after(COMPARE_INTERVAL_MS, () => {
      this.#timer = undefined
      this.#revocations.expire()
      const neighbours = this.#neighbours()
      if (neighbours.length > 0) this.#exchange.compare(neighbours[Math.floor(rng.random() * neighbours.length)]!)
      this.#compareLater()
    })
  }
}
