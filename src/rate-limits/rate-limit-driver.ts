/** Manages the node's rate limits and handles `protocols/rate-limits`. */

import { MeshError } from '../../protocols/errors.ts'
import { decodeRateMessage, encodeRateMessage, readRateEntry } from '../../protocols/rate-limits/codec.ts'
import { ENTRY_PREFIX, Kind, RATE_LIMITS } from '../../protocols/rate-limits/constants.ts'
import type { RateEntry, RateMessage } from '../../protocols/rate-limits/messages.ts'
import type { Clock } from '../base/ports.ts'
import type { Link, LinkHandler, Links } from '../links/types.ts'
import type { MembershipEvent } from '../membership/core/types.ts'
import type { StoredCopies } from '../membership/stored-copies.ts'
import type { Membership } from '../membership/types.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Store } from '../storage/types.ts'
import { isSameQuota } from './core/quotas.ts'
import { RateLimiter } from './rate-limiter.ts'
import { StoredBuckets } from './stored-buckets.ts'
import { StoredCount } from './stored-count.ts'
import type { Acquired, AcquireOptions, RateLimit, RateLimitEvent } from './types.ts'

export interface RateLimitDriverComponents {
  clock: Clock
  links: Links
  membership: Membership
  copies: StoredCopies
  store: () => Store
  authority: Pick<Authorizer, 'policy' | 'checkHost' | 'refusalOfHost' | 'refusalOfOwn' | 'onChange'>
  emit: (event: RateLimitEvent) => void
}

/** The entries of one limit, by peer. An undefined entry was deleted, is invalid or is forbidden. */
type Entries = Map<string, RateEntry | undefined>

/** Each distributed limit takes one entry in the membership view. */
const MAX_LIMITS = 1_000

export class RateLimitDriver implements LinkHandler {
  readonly protocol = RATE_LIMITS
  readonly lanes = ['control'] as const
  readonly #components: RateLimitDriverComponents
  readonly #limits = new Map<string, RateLimiter>()
  readonly #stored: StoredBuckets
  readonly #leave: () => void
  #hasHadPeers = false

  constructor(components: RateLimitDriverComponents) {
    this.#components = components
    this.#stored = new StoredBuckets(components.store, components.clock)
    components.links.register(this)
    this.#leave = components.membership.subscribe((event) => this.#onMembership(event))
    components.membership.onCrowded(() => {
      for (const limit of this.#limits.values()) limit.checkJoined()
    })
    components.authority.onChange((cause) => {
      if (cause === 'rules' || components.authority.policy.covers('limit')) this.#review()
    })
  }

  /** Announces the stored limits, so that no peer starts one afresh before this node's program has created it. */
  start(): void {
    for (const [id, expiry] of this.#stored.expiries())
      this.#components.copies.holdUntil(ENTRY_PREFIX + id, expiry, this.#stored.savedAt(id))
  }

  create(definition: Omit<RateLimit, 'ready'>): RateLimit {
    const { id, distributed } = definition
    const known = this.#limits.get(id)
    if (known !== undefined) {
      if (!isSameQuota(known.definition, definition) || known.definition.distributed !== distributed) throw differs(id)
      return asRateLimit(known)
    }
    if (this.#limits.size >= MAX_LIMITS)
      throw new MeshError('ERR_LIMIT', `A node cannot have more than ${MAX_LIMITS} rate limits.`)
    const refusal = distributed ? this.#components.authority.refusalOfOwn('limit', id) : undefined
    if (refusal !== undefined) throw refusal
    const { clock, membership, copies, emit } = this.#components
    const send = (to: string, message: RateMessage): void => this.#send(to, message)
    const isServed = (): boolean =>
      this.#entries(id)
        .values()
        .some((entry) => entry?.informed)
    const storage = { stored: this.#stored, storedCount: new StoredCount(this.#components.store(), id) }
    const limit = new RateLimiter({ clock, membership, copies, emit, send, isServed, ...storage }, definition)
    this.#limits.set(id, limit)
    limit.start(() => this.#sync(limit, this.#entries(id)))
    return asRateLimit(limit)
  }

  acquire(id: string, tokens: number, options: AcquireOptions): Promise<Acquired> {
    const limit = this.#limits.get(id)
    if (limit === undefined) return Promise.reject(unknownLimit(id))
    const { capacity, burst } = limit.definition
    if (tokens > capacity + burst) {
      const text = `Requested ${tokens} tokens, but rate limit "${id}" holds at most ${capacity + burst}.`
      return Promise.reject(new MeshError('ERR_LIMIT', text, { details: { id, most: capacity + burst } }))
    }
    return limit.acquire(tokens, options)
  }

  get(id: string): RateLimit | undefined {
    const limit = this.#limits.get(id)
    return limit && asRateLimit(limit)
  }

  remove(id: string): boolean {
    const limit = this.#limits.get(id)
    if (limit === undefined) return false
    this.#limits.delete(id)
    limit.close(unknownLimit(id))
    this.#stored.delete(id)
    this.#components.copies.release(ENTRY_PREFIX + id)
    return true
  }

  has(id: string): boolean {
    return this.#limits.has(id)
  }

  /** The used buckets that a stop would lose now. A node that has always been the whole mesh owes them to no other. */
  get unsaved(): number {
    if (!this.#hasHadPeers) return 0
    return this.#limits.values().reduce((sum, { unsaved }) => sum + unsaved, 0)
  }

  /** Hands the buckets to the other participants, and stores them. The limits are closed afterwards. Never rejects. */
  async drained(): Promise<void> {
    await Promise.all(this.#limits.values().map((limit) => limit.drain(stopped())))
  }

  stop(): void {
    this.#leave()
    for (const limit of this.#limits.values()) {
      limit.close(stopped())
      void limit.save()
    }
    this.#limits.clear()
  }

  #onMembership(event: MembershipEvent): void {
    if (event.kind === 'entry') {
      const { key, value } = event.entry
      if (!key.startsWith(ENTRY_PREFIX)) return
      const limit = this.#limits.get(key.slice(ENTRY_PREFIX.length))
      if (!limit?.isShared) return
      const { peer } = event.member.record
      // The limit must know of an absence before it meets the participants that have started meanwhile.
      limit.checkJoined()
      this.#sync(limit, new Map([[peer, this.#admits(peer, limit.definition.id) ? readRateEntry(value) : undefined]]))
    } else if (event.kind === 'member-up') this.#hasHadPeers = true
    else if (event.kind === 'member-down') {
      const { peer } = event.member.record
      const crashed = event.reason === 'replaced' || event.member.endedInContact === true
      for (const limit of this.#limits.values()) {
        if (!limit.isShared) continue
        limit.checkJoined()
        limit.handle({ kind: 'gone', peer, left: event.reason === 'left', crashed })
      }
    }
  }

  /** Applies a change of the access rules or roles to the participants. */
  #review(): void {
    for (const [id, limit] of this.#limits) if (limit.isShared) this.#sync(limit, this.#entries(id))
  }

  #admits(peer: string, id: string): boolean {
    const { authority } = this.#components
    return !authority.policy.covers('limit') || authority.checkHost('limit', peer, id) === undefined
  }

  /** Passes the entries, by peer, to the limit. */
  #sync(limit: RateLimiter, entries: Entries): void {
    for (const [peer, entry] of entries) {
      if (entry === undefined) limit.handle({ kind: 'gone', peer, left: true })
      else limit.handle({ kind: 'sharer', peer, ...entry, quota: entry })
    }
  }

  #entries(id: string): Entries {
    const entries: Entries = new Map()
    for (const member of this.#components.membership.members()) {
      const entry = readRateEntry(member.entries.get(ENTRY_PREFIX + id)?.value)
      const { peer } = member.record
      if (entry !== undefined) entries.set(peer, this.#admits(peer, id) ? entry : undefined)
    }
    return entries
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeRateMessage(kind, body)
    const limit = this.#limits.get(message.id)
    if (!limit?.isShared) return
    if (this.#admits(link.peer, message.id)) limit.handle({ kind: 'message', from: link.peer, message })
    else this.#components.authority.refusalOfHost('limit', link.peer, message.id)
  }

  /** Always on this node's own link, because a session's frames must stay in order. */
  #send(to: string, message: RateMessage): void {
    try {
      this.#components.links.to(to, RATE_LIMITS, 'control').sendInOrder(Kind[message.kind], encodeRateMessage(message))
    } catch (error) {
      // The session's next frame reveals the loss.
      if (!(error instanceof MeshError)) throw error
    }
  }
}

function asRateLimit(limit: RateLimiter): RateLimit {
  return {
    ...limit.definition,
    get ready() {
      return limit.ready
    }
  }
}

function stopped(): MeshError {
  return new MeshError('ERR_STOPPED', 'The node is stopped.')
}

function differs(id: string): MeshError {
  return new MeshError('ERR_CONFIG', `Rate limit "${id}" already exists here with different options.`, {
    details: { key: 'options', id }
  })
}

function unknownLimit(id: string): MeshError {
  return new MeshError(
    'ERR_NO_SUCH_BUCKET',
    `This node has no rate limit "${id}". Create it with rateLimits.create().`,
    { details: { id } }
  )
}
