/** Admits peers by their certificates, and tells the access rules which role each peer has. */

import { X509Certificate } from 'node:crypto'
import { MeshError } from '../../../protocols/errors.ts'
import { decodeBundle, encodeBundle } from '../../../protocols/roles/codec.ts'
import { ROLE_ENTRY } from '../../../protocols/roles/constants.ts'
import type { Chain, RoleProof } from '../../../protocols/roles/messages.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Admission, AdmissionRefusal, Timer } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { MembershipEvent } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { Store } from '../../storage/types.ts'
import type { CertificateEvent } from '../../system/tls/certificates.ts'
import type { RevocationList } from '../../system/tls/crl-reader.ts'
import type { FeatureContext } from '../../telemetry/feature-context.ts'
import type { FetchingRoleSource } from '../authorization/authorizer.ts'
import { isPeerId } from '../authorization/core/names.ts'
import type { HostKey } from '../keys/host-key.ts'
import { type RoleChange, RoleTable } from './core/role-table.ts'
import { ProofExchange } from './exchange.ts'
import { ListFiles, listFilesOf } from './lists/list-files.ts'
import { MeshLists } from './lists/mesh-lists.ts'
import { OwnCertificate, type Trust } from './own-certificate.ts'
import { ProofFinder } from './proof-finder.ts'
import { chainIdOf, ProofVerifier, type ProvenGrant } from './proofs.ts'
import { RemovalNotice } from './removal-notice.ts'
import type { CertificateOptions, RevocationListStatus, RoleEvent, SuppliedCredentials } from './types.ts'

/** Peers whose proofs are kept, which includes departed ones, because their stored publications are still read. */
const MAX_PEERS = MAX_TRACKED_PEERS
/** Chains of departed peers that are validated again after a change of trust. Each takes a few ms. */
const MAX_IDLE_CHAINS = 64
/** Expiry is polled, because the wall clock can jump. */
const TICK_MS = 1_000

const MISSING: AdmissionRefusal = { reason: 'missing', detail: 'is missing' }
const EARLY: AdmissionRefusal = { reason: 'untrusted', detail: 'cannot be checked before this node has joined' }
const COPIED: AdmissionRefusal = { reason: 'invalid', detail: 'comes with a proof for another peer ID' }

export interface RolesComponents extends FeatureContext<CertificateEvent | RoleEvent> {
  identity: HostKey
  admission: Admission
  links: Links
  membership: Membership
  clockSkew: number
  store: () => Store
  /** Called when a decision that depended on a role may have changed. */
  changed(): void
}

export class Roles implements FetchingRoleSource {
  /** Whether this node checks the certificates of its peers. */
  readonly checksPeers: boolean
  /** Called for each correctly signed list that a peer sends, even an outdated one. A newer one is in force by then. */
  onList: (list: RevocationList) => void = () => {}
  readonly lists: MeshLists
  readonly #isStrict: boolean
  readonly #components: RolesComponents
  readonly #own: OwnCertificate
  readonly #table: RoleTable<ProvenGrant>
  readonly #exchange: ProofExchange
  readonly #files: ListFiles
  readonly #removal: RemovalNotice
  readonly #finder: ProofFinder
  /** The role of every valid certificate that this node has seen. */
  readonly #names = new BoundedSet<string>(MAX_PEERS)
  /** Peers that were judged without a role. */
  readonly #missed = new BoundedSet<string>(MAX_PEERS)
  /** The connected peers that check certificates, and the `issued` of the proof that each was last sent. */
  readonly #shown = new Map<string, number>()
  /** Members that announce a later proof than the table has. */
  readonly #announced = new Map<string, number>()
  #trusted: Trust | undefined
  #verifier: ProofVerifier | undefined
  #ownRole: string | undefined
  #ownIssued = 0
  #hasChanged = false
  #timer: Timer | undefined

  /** Without `options`, the credentials come from `use`. */
  constructor(options: CertificateOptions | undefined, components: RolesComponents) {
    const { host, clock, rng, links, membership, admission } = components
    this.#components = components
    this.checksPeers = options === undefined || options.ca !== undefined
    this.#isStrict = this.checksPeers && options?.transitional !== true
    this.lists = new MeshLists({
      ...components,
      onlyGrows: options === undefined,
      serialOf: (peer) =>
        this.isCertified(peer) ? new X509Certificate(this.chainOf(peer)![0]!).serialNumber : undefined,
      received: (list) => this.onList(list)
    })
    this.#files = new ListFiles(listFilesOf(options ?? {}), this.lists)
    this.lists.subscribe(() => this.#listsChanged())
    this.#own = new OwnCertificate(options, { ...components, self: host.peer, revokes: this.lists.revokes })
    this.#own.onChange = () => this.#ownChanged()
    this.#table = new RoleTable(
      MAX_PEERS,
      (peer) => this.#isPresent(peer),
      (change) => this.#peerChanged(change)
    )
    this.#exchange = new ProofExchange({
      clock,
      links,
      grantOf: (peer) => (peer === host.peer ? this.#own.grant : this.#table.grantOf(peer)),
      knownChains: () => this.#verifier?.knownChains() ?? [],
      received: (proof, chain, from) => this.#received(proof, chain, from)
    })
    const sources = (): string[] => [...this.#shown.keys()].filter((peer) => host.isConnected(peer))
    this.#finder = new ProofFinder({ host, clock, rng, exchange: this.#exchange, sources })
    admission.present = (peer) => {
      if (this.#own.grant === undefined) return encodeBundle({ chains: [], proofs: [] })
      const { proof, chain, issued } = this.#own.grant
      this.#shown.set(peer, issued)
      return encodeBundle({ chains: [chain], proofs: [proof] })
    }
    this.#removal = new RemovalNotice(components)
    if (!this.checksPeers) return
    const { onRefusedBy } = admission
    admission.onRefusedBy = (peer, reason, explanation) => {
      if (reason === 'revoked' && this.isCertified(peer)) this.#removal.received()
      onRefusedBy(peer, reason, explanation)
    }
    admission.require((peer, presented) => this.#judge(peer, presented))
    host.admits = (peer, via) => this.#admits(peer, via)
    membership.subscribe((event) => this.#onMembership(event))
  }

  /** Call it before the host starts. Rejects with `ERR_CONFIG`. */
  async start(): Promise<void> {
    await this.#own.start()
    this.#ownChanged()
    this.#tickLater()
  }

  /** Puts the stored revocation lists in force. Call it once the store is open, and before the host starts. */
  async open(): Promise<void> {
    if (!this.checksPeers) return
    await this.lists.open()
    await this.#files.poll()
  }

  /**
   * Supplies or renews the credentials, once the store is open. An expired, revoked or early certificate gives no role.
   * Rejects with `ERR_CONFIG` for any other fault.
   */
  async use(credentials: SuppliedCredentials): Promise<void> {
    await this.open()
    await this.#own.use(credentials)
  }

  /**
   * Applies, stores and spreads a revocation list, unless it is outdated. Rejects with `ERR_UNTRUSTED` or `ERR_LIMIT`.
   * After `ERR_STORAGE` the list is in force, and the write is retried.
   */
  addList(der: Uint8Array): Promise<void> {
    return this.lists.add(der)
  }

  /** The peer's certificate chain, while it is valid. */
  chainOf(peer: string): Chain | undefined {
    return this.#table.grantOf(peer)?.chain
  }

  /** Why this node's own certificate gives it no role. */
  get lapse(): AdmissionRefusal | undefined {
    return this.#own.lapse
  }

  revocationLists(): RevocationListStatus | undefined {
    return this.checksPeers ? { ...this.lists.status(), isRevoked: this.lapse?.reason === 'revoked' } : undefined
  }

  stop(): void {
    this.lists.stop()
    this.#timer?.cancel()
    this.#own.stop()
    this.#exchange.stop()
  }

  /** The validity periods of this node's certificate and revocation lists, by configuration path. */
  get periods(): OwnCertificate['periods'] {
    return this.#own.periods
  }

  /** Like `roleOf` for another node, but starts no search. */
  knownRoleOf(peer: string): string | undefined {
    return this.#table.grantOf(peer)?.role
  }

  isCertified(peer: string): boolean {
    return this.#table.grantOf(peer) !== undefined
  }

  // ---- RoleSource --------------------------------------------------------------------------------------------------

  /** If the proof is missing, it is fetched in the background, and its arrival is reported as a change. */
  roleOf(peer: string): string | undefined {
    const { host } = this.#components
    if (peer === host.peer) return this.#ownRole
    const grant = this.#table.grantOf(peer)
    if (grant !== undefined || !this.checksPeers || !isPeerId(peer)) return grant?.role
    this.#missed.add(peer)
    if (!host.isConnected(peer)) void this.#find(peer, false)
    return undefined
  }

  fetchRole(peer: string, via: string): Promise<void> | undefined {
    const { host } = this.#components
    if (!this.checksPeers || this.isCertified(peer) || peer === host.peer || host.isConnected(peer)) return undefined
    return isPeerId(peer) ? this.#finder.findThrough(peer, via, () => this.isCertified(peer)) : undefined
  }

  isRole(name: string): boolean {
    return this.#names.has(name)
  }

  isExcluded(peer: string): boolean {
    return this.#isStrict && this.#table.hasLapsed(peer)
  }

  // ---- peers -------------------------------------------------------------------------------------------------------

  #judge(peer: string, presented: Uint8Array | undefined): AdmissionRefusal | undefined {
    const result = presented === undefined ? MISSING : this.#verifyPresented(peer, presented)
    if ('reason' in result && this.#isStrict) return result
    this.#table.presented(peer, 'reason' in result ? result.reason : result)
    this.#reportChanges()
    return undefined
  }

  #verifyPresented(peer: string, presented: Uint8Array): ProvenGrant | AdmissionRefusal {
    const { proofs, chains } = decodeBundle(presented)
    const [proof] = proofs
    if (proof === undefined) return MISSING
    if (proof.peer !== peer) return COPIED
    return this.#verifyNew(
      proof,
      chains.find((chain) => Buffer.compare(chainIdOf(chain), proof.chainId) === 0)
    )
  }

  /** An intermediate in the chain may be the missing signer of a list, which then applies to this peer too. */
  #verifyNew(proof: RoleProof, chain: Chain | undefined): ProvenGrant | AdmissionRefusal {
    if (chain !== undefined) this.lists.learn(chain.slice(1))
    return this.#verify(proof, chain)
  }

  #verify(proof: RoleProof, chain: Chain | undefined): ProvenGrant | AdmissionRefusal {
    return this.#verifier?.verify(proof, chain, this.#components.clock.now(), this.#table.grantOf(proof.peer)) ?? EARLY
  }

  /** An unacceptable proof changes nothing, so a peer that renews too early keeps its former role until that ends. */
  #received(proof: RoleProof, chain: Chain | undefined, from: string): void {
    const { peer } = proof
    if (!this.checksPeers || (from !== peer && this.#components.host.isConnected(peer))) return
    const result = this.#verifyNew(proof, chain)
    if ('reason' in result) return
    if (from === peer) this.#table.presented(peer, result)
    else this.#table.heard(peer, result)
    this.#reportChanges()
  }

  async #admits(peer: string, via: string | undefined): Promise<boolean> {
    const { host } = this.#components
    if (peer === host.peer || this.isCertified(peer) || host.isConnected(peer)) return true
    // In transitional mode many peers have no proof. They must not be dialled for it, or be waited for repeatedly.
    const waits = this.#isStrict || !this.#finder.hasFailed(peer)
    const finding = this.#find(peer, this.#isStrict || via === undefined, via)
    if (waits) await finding
    return !this.#isStrict || this.isCertified(peer)
  }

  #find(peer: string, mayDial: boolean, via?: string, issued = 0): Promise<void> {
    const isFound = (): boolean => (this.#table.grantOf(peer)?.issued ?? -1) >= issued
    return this.#finder.find(peer, { via, mayDial, isFound })
  }

  #isPresent(peer: string): boolean {
    const { host, membership } = this.#components
    const state = membership.member(peer)?.state
    return state === 'alive' || state === 'suspect' || host.isConnected(peer)
  }

  #peerChanged({ peer, wasKnown, loss }: RoleChange): void {
    this.#noteName(this.#table.grantOf(peer)?.role)
    if (this.#missed.delete(peer) || wasKnown) this.#hasChanged = true
    if (loss === undefined) return
    // Closing the connections ends the peer's streams and subscriptions. When it reconnects, it is told why.
    const error = new MeshError('ERR_UNTRUSTED', `the peer's certificate is no longer accepted (${loss})`)
    this.#components.admission.evict(peer, error)
  }

  #noteName(role: string | undefined): void {
    if (role === undefined || this.#names.has(role)) return
    this.#names.add(role)
    this.#hasChanged = true
  }

  #reportChanges(): void {
    if (!this.#hasChanged) return
    this.#hasChanged = false
    this.#components.changed()
  }

  /** Entries are unsigned, so an announcement only prompts a search. */
  #onMembership(event: MembershipEvent): void {
    const { peer } = event.member.record
    if (event.kind === 'member-down') this.#announced.delete(peer)
    else if (event.kind === 'entry' && event.entry.key === ROLE_ENTRY && typeof event.entry.value === 'number')
      this.#announced.set(peer, event.entry.value)
  }

  // ---- this node ---------------------------------------------------------------------------------------------------

  #ownChanged(): void {
    const { role, grant, trust } = this.#own
    if (grant === undefined) return
    if (role !== this.#ownRole) this.#hasChanged = true
    this.#ownRole = role
    this.#noteName(role)
    if (grant.issued !== this.#ownIssued) this.#components.membership.set(ROLE_ENTRY, grant.issued)
    this.#ownIssued = grant.issued
    this.#sendRenewals()
    if (trust !== this.#trusted) this.#trust(trust!)
    this.lists.learn(grant.chain.slice(1))
    this.#reportChanges()
  }

  #sendRenewals(): void {
    const { grant } = this.#own
    if (grant === undefined) return
    for (const [peer, issued] of this.#shown) {
      if (issued === grant.issued || !this.#components.host.isConnected(peer)) continue
      this.#shown.set(peer, grant.issued)
      this.#exchange.sendRenewal(peer, grant)
    }
  }

  #trust(trust: Trust): void {
    const verifier = new ProofVerifier(trust.store, this.#components.clockSkew)
    this.#trusted = trust
    this.#verifier = verifier
    this.#finder.reset()
    let idleChains = 0
    this.#table.recheck(({ proof, chain }, peer) => {
      if (!this.#isPresent(peer) && !verifier.has(proof.chainId) && ++idleChains > MAX_IDLE_CHAINS) return 'missing'
      const result = this.#verify(proof, chain)
      return 'reason' in result ? result.reason : result
    })
    this.lists.trust(trust)
  }

  /** Validates only the chains that a list names again, so that the other peers are not disturbed. */
  #listsChanged(): void {
    const isAffected = this.lists.chainFilter()
    this.#verifier?.forget(isAffected)
    this.#table.recheck((grant) => {
      const result = isAffected(grant.chain) ? this.#verify(grant.proof, grant.chain) : grant
      return 'reason' in result ? result.reason : result
    })
    this.#own.recheck(this.#components.clock.now())
    this.#reportChanges()
  }

  #tickLater(): void {
    this.#timer = this.#components.clock.after(TICK_MS, () => {
      this.#tickLater()
      this.#tick()
    })
  }

  #tick(): void {
    const { clock, admission } = this.#components
    this.#own.tick(clock.now())
    this.#removal.tick()
    this.lists.tick()
    void this.#files.poll()
    this.#table.expire(clock.now())
    this.#reportChanges()
    for (const peer of this.#shown.keys()) if (!admission.isLinked(peer)) this.#shown.delete(peer)
    // A connection that was being admitted during a renewal has missed it.
    this.#sendRenewals()
    for (const [peer, issued] of this.#announced) {
      if ((this.#table.grantOf(peer)?.issued ?? -1) >= issued) this.#announced.delete(peer)
      else void this.#find(peer, this.#finder.hasFailed(peer), undefined, issued)
    }
  }
}
