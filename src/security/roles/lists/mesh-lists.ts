/** Takes revocation lists from files, the issuer and peers, puts the newest ones in force, and passes them on. */

import { X509Certificate } from 'node:crypto'
import { MeshError } from '../../../../protocols/errors.ts'
import { LISTS_ENTRY, MAX_LIST_BYTES, MAX_LISTS, MAX_RETURNED_LISTS } from '../../../../protocols/roles/constants.ts'
import type { Chain } from '../../../../protocols/roles/messages.ts'
import { BoundedMap, BoundedSet, MAX_TRACKED_PEERS } from '../../../base/core/collections/bounded-map.ts'
import type { Links } from '../../../links/types.ts'
import type { Membership } from '../../../membership/types.ts'
import type { Store } from '../../../storage/types.ts'
import type { SharedRevocations } from '../../../system/tls/certificates.ts'
import type { RevocationList } from '../../../system/tls/crl-reader.ts'
import { type AuthorityPath, type RevocationCheck, subjectOf } from '../../../system/tls/trust-store.ts'
import type { FeatureContext } from '../../../telemetry/feature-context.ts'
import type { DownloadOutcome, OfferedList } from '../core/list-downloads.ts'
import { isNews, replaces } from '../core/list-order.ts'
import type { Trust } from '../own-certificate.ts'
import type { RevocationListStatus, RoleEvent } from '../types.ts'
import { Authorities } from './authorities.ts'
import { ListExchange } from './list-exchange.ts'
import { ListStore } from './list-store.ts'
import { digestOf, hasExtraEntries, type SignedList, verifyList } from './signed-list.ts'

const CRL_OPTION = 'security.certificate.crl'
const DIGEST_DIGITS = 16

/** Each completes the sentence "A revocation list from … ". */
const PROBLEMS = {
  unsigned: 'cannot be read, or is not signed by a trusted authority',
  full: `exceeds ${MAX_LIST_BYTES} bytes or the room for lists, so it does not spread; name it in crl on every node`,
  older: 'is older than the one in force, which lacks some of its entries'
} as const

type Problem = keyof typeof PROBLEMS

export interface MeshListsComponents extends Pick<FeatureContext<RoleEvent>, 'host' | 'clock' | 'rng' | 'emit'> {
  links: Links
  membership: Pick<Membership, 'members' | 'set' | 'subscribe'>
  store: () => Store
  /** The authority never takes an entry back, so an older list stays in force until a newer one has all its entries. */
  onlyGrows?: boolean
  /** The serial number of the peer's certificate, if that is valid. */
  serialOf(peer: string): string | undefined
  /** Called for each correctly signed list from a peer. */
  received(list: RevocationList): void
}

/** These lists only revoke. Whether every certificate needs a list is decided by the `crl` option alone. */
export class MeshLists implements SharedRevocations {
  readonly revokes: RevocationCheck = (certificate) => this.#store.revokes(certificate)
  readonly #components: MeshListsComponents
  readonly #store: ListStore
  readonly #exchange: ListExchange
  readonly #authorities = new Authorities(this.revokes)
  readonly #listeners = new Set<() => void>()
  /** By file or option: the lists whose signer is not known yet, and what was last found wrong. */
  readonly #unsigned = new Map<string, readonly Uint8Array[]>()
  readonly #problems = new Map<string, Problem>()
  /** The ids of the lists that peers need not return. */
  readonly #seen = new BoundedSet<string>(8 * MAX_LISTS)
  /** Both digests at the last comparison with each member. */
  readonly #compared = new BoundedMap<string, string>(MAX_TRACKED_PEERS)
  /** The stored lists whose signers are trusted now. */
  #held: readonly SignedList[] = []
  #digest: string | undefined
  /** False while every member is known to announce `#digest`, so that `tick` need not visit them. */
  #mayDiffer = true
  #opening: Promise<void> | undefined
  #state: 'new' | 'open' | 'stopped' = 'new'

  constructor(components: MeshListsComponents) {
    this.#components = components
    components.membership.subscribe((event) => {
      if (event.kind === 'entry' && event.entry.key === LISTS_ENTRY)
        this.#mayDiffer ||= event.entry.value !== this.#digest
    })
    this.#store = new ListStore(components.store, components.clock)
    this.#exchange = new ListExchange({
      ...components,
      lists: () => ({
        held: this.#held,
        returned: this.#held
          .filter((list) => this.#held.some((other) => replaces(other, list)))
          .slice(0, MAX_RETURNED_LISTS)
      }),
      wants: (list) => (list.isReturned ? !this.#seen.has(list.id) : isNews(list, this.#store.all)),
      trusts: (signer) => {
        this.learn(signer)
        return signer.length > 0 && this.#authorities.matching(signer[0]!).length > 0
      },
      fetched: (peer, offered, der, signer) => this.#fetched(peer, offered, der, signer)
    })
  }

  /** Loads the stored lists, once. */
  open(): Promise<void> {
    return (this.#opening ??= this.#store.open().then(() => {
      if (this.#state === 'stopped') return
      this.#state = 'open'
      this.#components.links.register(this.#exchange)
      this.#authoritiesChanged()
      for (const listener of this.#listeners) listener()
    }))
  }

  stop(): void {
    this.#state = 'stopped'
    this.#exchange.stop()
    this.#store.stop()
  }

  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Returns a test of whether a list names a certificate of a chain, or an authority in `ca`. Use it at once. */
  chainFilter(): (chain: Chain) => boolean {
    if (this.#authorities.anchors.some(this.revokes)) return () => true
    const results = new Map<Chain, boolean>()
    return (chain) => {
      if (!results.has(chain))
        results.set(
          chain,
          chain.some((der) => this.revokes(new X509Certificate(der)))
        )
      return results.get(chain)!
    }
  }

  status(): Omit<RevocationListStatus, 'isRevoked'> {
    const members = this.#members()
    return {
      lists: this.#held.map(describe),
      problems: Array.from(this.#problems, ([source, problem]) => explain(source, problem)),
      unable: members.filter(({ digest }) => digest === undefined).map(({ name }) => name),
      differing: members.filter(({ digest }) => digest !== undefined && digest !== this.#digest).map(({ name }) => name)
    }
  }

  // ---- this node ---------------------------------------------------------------------------------------------------

  /** Call at the start, and when `ca` or `crl` has changed. */
  trust({ anchors, lists }: Pick<Trust, 'anchors' | 'lists'>): void {
    this.#authorities.reset(anchors)
    this.#unsigned.set(CRL_OPTION, lists)
    this.#problems.delete(CRL_OPTION)
    this.#authoritiesChanged()
  }

  /** Notes intermediate authorities, because a list in a file comes without its signer's certificate. */
  learn(issuers: Chain): void {
    if (this.#authorities.learn(issuers)) this.#authoritiesChanged()
  }

  /** Takes the current content of a file. */
  supply(source: string, ders: readonly Uint8Array[]): void {
    this.#unsigned.set(source, ders)
    this.#problems.delete(source)
    if (this.#state === 'open') this.#takeAll(source, ders)
  }

  #takeAll(source: string, ders: readonly Uint8Array[]): void {
    const lists = ders.map((der) => verifyList(der, this.#authorities.all))
    this.#unsigned.set(
      source,
      ders.filter((_, i) => lists[i] === undefined)
    )
    const problems = lists.map((list): Problem | undefined => {
      // The option is in force without a known signer, whose certificate may come with a peer.
      if (list === undefined) return source === CRL_OPTION ? undefined : 'unsigned'
      this.#seen.add(list.id)
      return this.#take(list, source)
    })
    const problem = problems.find(Boolean)
    const former = this.#problems.get(source)
    if (former === 'unsigned') this.#problems.delete(source)
    if (problem === undefined) return
    this.#problems.set(source, problem)
    if (problem !== former) this.#refuse(source, problem)
  }

  async add(der: Uint8Array): Promise<void> {
    await this.open()
    const list = verifyList(der, this.#authorities.all)
    if (list === undefined) throw new MeshError('ERR_UNTRUSTED', `The revocation list ${PROBLEMS.unsigned}.`)
    if (this.#take(list, 'issuer') === 'full') throw new MeshError('ERR_LIMIT', `The revocation list ${PROBLEMS.full}.`)
    await this.#store.flush()
  }

  #authoritiesChanged(): void {
    if (this.#state !== 'open') return
    for (const { signer } of this.#store.all) this.#authorities.learn(signer.map(({ raw }) => raw))
    for (const [source, ders] of this.#unsigned) if (ders.length > 0) this.#takeAll(source, ders)
    this.#exchange.downloads.reconsider()
    this.#announce()
  }

  readonly #isTrusted = ([signer]: AuthorityPath): boolean => this.#authorities.matching(signer).length > 0

  #take(list: SignedList, source: string): Problem | undefined {
    const before = this.#store.all
    const isKept = (older: SignedList, newer: SignedList): boolean =>
      this.#components.onlyGrows === true && hasExtraEntries(older, newer)
    if (!isNews(list, before) && !before.every((other) => isKept(list, other))) {
      const newer = before.find((other) => replaces(other, list))
      return newer !== undefined && hasExtraEntries(list, newer) ? 'older' : undefined
    }
    const obsolete = before.filter((older) => replaces(list, older) && !isKept(older, list))
    if (!this.#store.add(list, obsolete, this.#isTrusted)) return 'full'
    if (list.entries > 0 || before.length > 0)
      this.#components.emit({ kind: 'revocation-list-applied', ...describe(list), source })
    for (const listener of this.#listeners) listener()
    this.#announce()
    return undefined
  }

  #refuse(source: string, problem: Problem): void {
    this.#components.emit({ kind: 'revocation-list-refused', source, message: explain(source, problem) })
  }

  // ---- peers -------------------------------------------------------------------------------------------------------

  connected(peer: string): void {
    if (this.#held.length > 0) void this.#exchange.offer(peer)
  }

  /** Call it once a second. Anti-entropy with a random member carries lists past nodes that cannot forward them. */
  tick(): void {
    if (this.#state !== 'open' || !this.#mayDiffer) return
    const { rng } = this.#components
    const members = this.#members().filter(({ digest }) => digest !== undefined)
    this.#mayDiffer = members.some(({ digest }) => digest !== this.#digest)
    if (!this.#mayDiffer) return
    const { peer, digest } = members[Math.floor(rng.random() * members.length)]!
    const pair = `${this.#digest} ${digest}`
    if (digest === this.#digest || this.#compared.get(peer) === pair) return
    void this.#exchange.offer(peer).then((isAnswered) => isAnswered && this.#compared.touch(peer, pair))
  }

  #members(): { peer: string; name: string; digest: string | undefined }[] {
    return Array.from(this.#components.membership.members(), ({ record: { peer, name }, entries }) => {
      const value = entries.get(LISTS_ENTRY)?.value
      return { peer, name, digest: typeof value === 'string' ? value : undefined }
    })
  }

  #announce(): void {
    const { host, membership } = this.#components
    this.#held = this.#store.all.filter(({ signer }) => this.#isTrusted(signer))
    const digest = digestOf(...this.#held.map(({ id }) => id).sort()).slice(0, DIGEST_DIGITS)
    if (digest !== this.#digest) membership.set(LISTS_ENTRY, digest)
    this.#mayDiffer ||= digest !== this.#digest
    this.#digest = digest
    for (const peer of host.connected()) void this.#exchange.offer(peer)
  }

  #fetched(peer: string, offered: OfferedList, der: Uint8Array, signer: Chain): DownloadOutcome {
    const list = verifyList(der, this.#authorities.matching(signer[0]!))
    if (list?.id !== offered.id) {
      this.#refuse(peer, 'unsigned')
      return 'forged'
    }
    // A summary that overstates a genuine list must not have it fetched again and again.
    const isUseful = offered.isReturned || isNews(list, this.#store.all)
    this.#seen.add(list.id)
    const isFull = this.#take(list, peer) === 'full'
    if (isFull) this.#refuse(peer, 'full')
    this.#components.received(list.content)
    return isUseful && !isFull ? 'done' : 'unusable'
  }
}

function explain(source: string, problem: Problem): string {
  return `A revocation list from ${source} ${PROBLEMS[problem]}.`
}

function describe({ signer, issued, entries }: SignedList): RevocationListStatus['lists'][number] {
  return { authority: subjectOf(signer[0]), issued, entries }
}
