/** Drives one replica of a gossip map: fetches its contents, compares it with peers, and hands it over. */

import { describeThrown, MeshError } from '../../protocols/errors.ts'
import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import type { MapMessage } from '../../protocols/gossip/messages.ts'
import type { CopyHolder } from '../../protocols/overlay/stored-copies.ts'
import type { Timer } from '../base/ports.ts'
import type { Link } from '../links/types.ts'
import { holderAway } from '../membership/stored-copies.ts'
import { CopyAnnouncer } from './copy-announcer.ts'
import type { ReplicaInput } from './core/map-replica.ts'
import { type Holder, MapSources, type ReplicaState } from './core/map-sources.ts'
import { directoryKeyOf, type HolderSearch } from './holder-search.ts'
import type { MapHolders } from './map-holders.ts'
import type { GossipSender } from './sender.ts'
import type { SharedMap } from './shared-map.ts'
import type { GossipComponents } from './types.ts'

interface Components
  extends Pick<GossipComponents, 'membership' | 'copies' | 'directory' | 'clock' | 'host' | 'broadcast'> {
  sender: GossipSender
  holders: MapHolders
  search: HolderSearch
  isDraining(): boolean
  isWholeMesh(isGone?: (peer: string) => boolean): boolean
  /** Resolves once earlier local writes have been passed to the broadcast. */
  broadcasted(): Promise<void>
  /** Called when the replica is no longer needed in memory. */
  released(): void
}

/** A caller that waits for the replica to be ready, and for a peer to confirm `version` unless that is 0. */
interface Wait extends PromiseWithResolvers<void> {
  readonly version: number
  /** True if nothing is lost without the confirmation, so that it is awaited only from a live peer. */
  readonly isOptional: boolean
  readonly since: number
}

/** How often an unanswered request is repeated, and how many times before the next holder is tried. */
const RETRY_MS = 250
const RETRIES_PER_HOLDER = 4
/** A wait fails after this long without progress. It outlasts the detection of a failed member. */
const STALL_MS = 15_000
/** An optional confirmation is given up when no peer has sent anything about the map for this long. */
const SILENCE_MS = 2_500
/** Stored writes wait for the node to join only this long after the map was opened. */
const JOINING_MS = 5_000
/** A stored map that a peer has asked for stays in memory until it has been unused for this long. */
const LINGER_MS = 10_000

/**
 * A replica is ready once its node has joined and it has merged the holders that `MapSources` names. It concludes that
 * no holder is ready only after all members have acknowledged its own entry, because their entries have arrived by then.
 * It is never ready while an absent node is known to store a change that it lacks, or while a full view may lack its holders.
 * After a sleep or a loss of all peers, the next `ready` merges the holders again. The replica serves its peers meanwhile.
 *
 * A write is safe once it is on disk or a peer has confirmed it. A replica that ends also hands over the writes of
 * others, since it may be the only one that has them. A stored replica that the program has not opened fetches nothing,
 * and hands over only to open ones. Otherwise stored replicas would keep loading each other. All times are monotonic ms.
 */
export class MapSync {
  readonly map: SharedMap
  /** The peer whose ready replica has confirmed the latest hand-over. */
  taker: string | undefined
  readonly #c: Components
  readonly #copy: CopyAnnouncer
  readonly #waits = new Set<Wait>()
  readonly #stopped = new AbortController()
  #ready: Promise<void> | undefined
  #sources = new MapSources()
  /** Whether the disk had the map when it was opened. */
  #wasStored = false
  #isMerged = false
  /** The node's count of joins when the replica began to merge its sources. What it merged before then may be outdated. */
  #mergingInJoin = 0
  #announcement: 'due' | 'sent' | 'acknowledged' = 'due'
  #entry: { state: ReplicaState; version: number } | undefined
  #timer: Timer | undefined
  #retries = 0
  /** The version of the latest request for a confirmation. */
  #offered = 0
  /** The version that the latest hand-over needs to have confirmed. */
  #finalVersion = 0
  #openedAt = Number.NEGATIVE_INFINITY
  #heardAt = Number.NEGATIVE_INFINITY
  #movedAt = Number.NEGATIVE_INFINITY
  /** The link of the latest transfer. */
  #link: Link | undefined
  /** The calls of `flush` and `handOver` in progress. */
  #calls = 0

  constructor(map: SharedMap, components: Components) {
    this.map = map
    this.#c = components
    this.#copy = new CopyAnnouncer(map, components.copies)
  }

  open(wasStored: boolean): void {
    this.map.open()
    this.#c.search.restart()
    this.#resetSources()
    this.#wasStored = wasStored
    this.#openedAt = this.#c.clock.monotonic()
    this.#announce()
    this.#step()
    if (!this.map.isLoaded) this.#load().catch(() => {})
  }

  #resetSources(): void {
    this.#ready = undefined
    this.#isMerged = false
    this.#restartMerging()
  }

  #restartMerging(): void {
    this.#mergingInJoin = this.#c.membership.joins
    this.#sources = new MapSources()
    this.#announcement = 'due'
  }

  #ahead(): CopyHolder[] {
    return this.#c.holders.ahead(this.map.id, this.map.state.context)
  }

  #absentAhead(): CopyHolder | undefined {
    return this.#ahead().find((holder) => !this.#c.holders.isLive(holder))
  }

  get awaitsCopy(): boolean {
    return !this.#isMerged && this.#absentAhead() !== undefined
  }

  /** A new promise replaces one that has rejected. The replica keeps trying whether or not a caller waits. */
  get ready(): Promise<void> {
    if (this.#isMerged && !this.#isEnding && this.#isOutdated()) this.#resetSources()
    if (this.#ready === undefined || this.map.state.isOverfull) {
      const ready = this.#becomeReady()
      this.#ready = ready
      ready.catch(() => {
        if (this.#ready === ready) this.#ready = undefined
      })
    }
    return this.#ready
  }

  #isOutdated(): boolean {
    const { membership } = this.#c
    if (!membership.isJoined || membership.joins !== this.#mergingInJoin) return true
    return this.#absentAhead() !== undefined
  }

  async #becomeReady(): Promise<void> {
    if (!this.#isMerged) {
      await this.#load()
      await this.#c.membership.whenJoined({ signal: this.#stopped.signal })?.catch((error: unknown) => {
        throw this.#stopped.signal.reason ?? error
      })
      await this.#wait(0, false)
    }
    this.map.read()
  }

  async #load(): Promise<void> {
    await this.map.load()
    this.#save().catch(() => {})
    this.#step()
  }

  /** A replica that ends may have no further round, so it announces its copy at once. */
  async #save(): Promise<void> {
    await this.map.save()
    if (!this.#stopped.signal.aborted) this.#copy.announce(this.#isEnding)
  }

  get #isEnding(): boolean {
    return !this.map.isOpen || this.#c.isDraining()
  }

  /** Resolves once earlier local writes are safe. */
  flush(): Promise<void> {
    return this.#secure(false)
  }

  /** Like `flush`, but also passes the rest of the state to a live peer that stays. */
  handOver(): Promise<void> {
    this.taker = undefined
    this.#announce()
    return this.#secure(true)
  }

  async #secure(isEnding: boolean): Promise<void> {
    const { map } = this
    if (this.#stopped.signal.aborted) {
      if (this.abandoned > 0) throw this.#stopped.signal.reason
      return
    }
    this.#calls++
    try {
      await this.#c.broadcasted()
      // A peer can still take the writes that the disk has refused.
      await this.#save().catch((error: unknown) => {
        if (!isEnding) throw error
      })
      if (map.unconfirmed > 0 || (isEnding && map.state.context.changes > 0)) await this.#replicate(isEnding)
      await this.#save()
    } finally {
      this.#calls--
    }
  }

  async #replicate(isEnding: boolean): Promise<void> {
    const { map } = this
    const { membership, clock } = this.#c
    const isOptional = map.unsafe === 0
    try {
      const timeout = map.unconfirmed > 0 ? this.#openedAt + JOINING_MS - clock.monotonic() : 0
      if (!isOptional && !map.replica.isReady) await this.#becomeReady()
      else if (isOptional && timeout > 0) await membership.whenJoined({ timeout, signal: this.#stopped.signal })
      if (isEnding) this.#finalVersion = map.replica.renew()
      await this.#wait(isEnding ? this.#finalVersion : map.writtenVersion, isOptional)
    } catch (error) {
      if (!isOptional && map.unsafe > 0) throw error
    }
  }

  /** The number of writes that a stop would lose now. */
  get abandoned(): number {
    const { map } = this
    if (map.durable) return map.unsafe
    if (!this.#c.membership.isJoined) return map.unsafe
    const holders = this.#c.holders.of(map.id)
    if (!holders.some(stays)) {
      const absent = this.#c.holders.absent(map.id)
      if (absent !== undefined) return Math.max(map.unseen, map.writesSince(absent.asOf))
      // The map ends with this replica. That loses nothing if it is empty, or if no node is left to read it.
      if (map.isTransient || map.state.size === 0 || this.#c.isWholeMesh()) return 0
      // If the program has closed the map, or every member's replica is ending too, only unshared writes are a loss.
      const allAreEnding = this.#c.isWholeMesh((peer) => holders.some((holder) => holder.peer === peer))
      return !map.isOpen || allAreEnding ? map.unseen : map.state.size
    }
    if (!map.replica.isReady || map.replica.confirmed >= this.#finalVersion) return map.unsafe
    // The hand-over has failed. The other replicas are still fetching from this one, or they do not answer.
    if (holders.every(({ state }) => state === 'opening')) return Math.max(map.unsafe, map.state.size)
    return Math.max(map.unsafe, map.writesSince(map.lastSeenBy(holders.filter(stays))))
  }

  /** The absent node whose stored copy this replica lacks, or would outlast the writes that only this replica has. */
  #awaitedHolder(): CopyHolder | undefined {
    const { map } = this
    const lacked = this.#isMerged ? undefined : this.#absentAhead()
    return lacked ?? (map.unseen > 0 ? this.#c.holders.absent(map.id) : undefined)
  }

  /** Hands the replica over and releases it. After a failure, the next round tries again. Never rejects. */
  async close(): Promise<void> {
    if (this.#stopped.signal.aborted) return
    const { opening } = this.map
    const release = (): void => {
      const isUnused = this.map.opening === opening && this.#calls + this.#waits.size === 0
      if (!isUnused || this.#stopped.signal.aborted) return
      this.stop()
      this.#c.released()
    }
    await this.handOver().then(release, () => {})
  }

  stop(): void {
    this.#stopped.abort(new MeshError('ERR_STOPPED', `Map "${this.map.name}" is closed.`))
    this.#timer?.cancel()
    this.#c.search.stop()
    this.#c.sender.abandon(this.map.id)
    this.map.close()
    for (const wait of this.#waits) wait.reject(this.#stopped.signal.reason)
    this.#waits.clear()
  }

  round(): void {
    const { map } = this
    const announce = (): void => {
      const hasReadyPeer = this.#c.holders.of(map.id).some(({ state, isAlive }) => state === 'ready' && isAlive)
      if (!this.#stopped.signal.aborted) this.#copy.round(hasReadyPeer || !this.#c.membership.isJoined)
    }
    if (map.isLoaded && map.durable) map.save().then(announce, () => {})
    if (map.isStored) this.#c.directory.provide(directoryKeyOf(map.id, 'stored-map'))
    if (map.isOpen) this.#c.search.poll()
    if (map.isOpen) this.#handle({ kind: 'round', peers: this.#c.holders.partners(map.id) })
    else if (this.#calls === 0 && (!map.durable || this.#c.clock.monotonic() - this.#heardAt > LINGER_MS))
      void this.close()
  }

  receive(from: string, message: MapMessage, link: Link): void {
    const now = this.#c.clock.monotonic()
    if (message.kind === 'map-changes') this.#movedAt = now
    if (message.kind === 'map-changes' || message.kind === 'map-digest') this.#link = link
    if (message.kind === 'map-confirm' && !this.map.isOpen) this.#noteTaker(from, message.version)
    this.#heardAt = now
    if (this.map.isOpen) this.#c.search.heard(from)
    const handle = (): void => this.#handle({ kind: 'receive', from, message }, link)
    if (this.map.isLoaded) handle()
    else this.map.load().then(handle, () => {})
  }

  #noteTaker(from: string, version: number): void {
    const { id, writtenVersion, replica } = this.map
    const isFinal =
      version >= Math.max(this.#finalVersion, writtenVersion, replica.confirmed) && version <= replica.version
    if (isFinal && this.#c.holders.of(id).some(({ peer, state }) => peer === from && state === 'ready'))
      this.taker = from
  }

  #handle(input: ReplicaInput, reply?: Link): void {
    const { map } = this
    if (this.#stopped.signal.aborted || !map.isLoaded) return
    const { confirmed } = map.replica
    const effects = map.handle(input)
    const sendings = effects.filter((effect) => effect.kind === 'send')
    this.#c.sender.sendAll(sendings, reply)
    let isNews = map.replica.confirmed > confirmed
    if (isNews) this.#copy.confirmed()
    for (const effect of effects) {
      if (effect.kind === 'confirm') this.#confirm(effect, reply)
      else if (effect.kind === 'caught-up' && !this.#isMerged && this.#sources.merged(effect.from, effect.ready)) {
        this.#movedAt = this.#c.clock.monotonic()
        isNews = true
      }
    }
    if (isNews) this.#step()
  }

  /** Two replicas that end together must not rely on each other, unless one has stored the state. */
  #confirm(confirmation: { to: string; message: MapMessage }, reply: Link | undefined): void {
    const send = (): void => this.#c.sender.sendAll([confirmation], reply)
    const sendUnlessEnding = (): void => {
      if (!this.#isEnding) send()
    }
    if (this.map.durable) this.#save().then(send, sendUnlessEnding)
    else sendUnlessEnding()
  }

  #wait(version: number, isOptional: boolean): Promise<void> {
    this.#stopped.signal.throwIfAborted()
    for (const wait of this.#waits) if (wait.version === version && wait.isOptional === isOptional) return wait.promise
    const wait = { ...Promise.withResolvers<void>(), version, isOptional, since: this.#c.clock.monotonic() }
    this.#waits.add(wait)
    this.#step()
    return wait.promise
  }

  /** Settles the waits that it can, and sends the next request. Runs after each answer, and on a timer as a retry. */
  #step(isRetry = false): void {
    const { map } = this
    if (this.#stopped.signal.aborted) return
    const wasOpened = Number.isFinite(this.#openedAt)
    const isFetching = (): boolean => wasOpened && !this.#isMerged && (map.isOpen || this.#waits.size > 0)
    if (!isFetching() && this.#waits.size === 0) return
    const isSearched = !wasOpened || this.#c.search.poll()
    if (!isSearched && this.#c.search.isAdvancing) this.#movedAt = this.#c.clock.monotonic()
    const holders = this.#c.holders.of(map.id)
    if (isFetching() && isSearched && map.isLoaded && this.#c.membership.isJoined) this.#fetch(holders)
    const takers = holders.filter((holder) => stays(holder) && (wasOpened || holder.state !== 'stored'))
    for (const wait of this.#waits) if (this.#settle(wait, takers, isSearched)) this.#waits.delete(wait)
    const isAwaited = this.#waits.values().some(({ version }) => version > 0)
    if (isAwaited && takers.length > 0 && (isRetry || this.#offered <= map.replica.confirmed)) this.#offer(takers)
    if (!isAwaited) this.#retries = 0
    if (!isFetching() && this.#waits.size === 0) return
    this.#timer ??= this.#c.clock.after(RETRY_MS, () => {
      this.#timer = undefined
      this.#step(true)
    })
  }

  #fetch(holders: readonly Holder[]): void {
    const { sender, host, membership } = this.#c
    const { id } = this.map
    if (membership.joins !== this.#mergingInJoin) this.#restartMerging()
    const source = sender.sourceOf(id)
    const isArriving = source !== undefined && host.isConnected(source) && holders.some(({ peer }) => peer === source)
    const ahead = this.#ahead().map(({ peer }) => peer)
    const next = this.#sources.next(holders, isArriving ? source : undefined, ahead)
    if (next.kind === 'fetch') {
      sender.abandon(id)
      this.#handle(next)
    } else if (next.kind === 'ready' || (next.kind === 'no-source' && this.#announcement === 'acknowledged')) {
      this.#isMerged = true
      this.map.becomeReady()
      this.#announce()
    } else if (next.kind === 'no-source') this.#awaitAcknowledgement()
  }

  #awaitAcknowledgement(): void {
    if (this.#announcement !== 'due') return
    this.#announcement = 'sent'
    const { opening } = this.map
    const acknowledged = (): void => {
      if (this.map.opening !== opening) return
      this.#announcement = 'acknowledged'
      this.#step()
      // A member that enters the view later has yet to acknowledge.
      this.#announcement = 'due'
    }
    this.#c.membership.announced(this.#announce(), { signal: this.#stopped.signal }).then(acknowledged, () => {})
  }

  #offer(takers: readonly Holder[]): void {
    const { peer } = takers[Math.floor(this.#retries++ / RETRIES_PER_HOLDER) % takers.length]!
    // The request waits behind the broadcast, which carries the writes.
    if (this.#c.host.isConnected(peer) && this.#c.broadcast.backlog?.(peer)) this.#movedAt = this.#c.clock.monotonic()
    this.#offered = this.map.replica.version
    this.#handle({ kind: 'offer', to: peer })
  }

  /** Returns true if the wait is over. */
  #settle(
    { version, isOptional, since, resolve, reject }: Wait,
    takers: readonly Holder[],
    isSearched: boolean
  ): boolean {
    const { map } = this
    const { membership, clock } = this.#c
    const movedAt = Math.max(since, this.#movedAt, this.#link?.progress.movedAt ?? since)
    const isSilent = clock.monotonic() - Math.max(movedAt, this.#heardAt) >= SILENCE_MS
    const isAlone = isOptional
      ? isSilent || !takers.some(({ isAlive }) => isAlive)
      : takers.length === 0 && isSearched && membership.isJoined && this.#awaitedHolder() === undefined
    if (version === 0 && !isOptional ? this.#isMerged : map.replica.confirmed >= version || isAlone) resolve()
    else if (map.state.isOverfull) reject(map.overfull())
    else if (clock.monotonic() - movedAt >= STALL_MS) reject(this.#stalled(version === 0 ? 'sent' : 'confirmed'))
    else return false
    return true
  }

  #stalled(verb: 'sent' | 'confirmed'): MeshError {
    const { id, name } = this.map
    const { membership, holders, search } = this.#c
    if (!membership.isJoined)
      return new MeshError(
        'ERR_NOT_JOINED',
        `Map "${name}" has no replica in reach, because the node has lost the mesh.`
      )
    const absent = this.#awaitedHolder()
    if (absent !== undefined) return holderAway(`map "${name}"`, absent)
    if (search.failure !== undefined && !search.poll()) {
      const text = `The search for the holders of map "${name}" has failed, and this node's view of limits.members nodes may lack them. ${describeThrown(search.failure)} The node keeps trying, so ask again later.`
      return new MeshError('ERR_TIMEOUT', text, { cause: search.failure })
    }
    const peers = holders.of(id).map(({ peer }) => peer)
    const names = peers.slice(0, 3).map((peer) => `"${membership.member(peer)?.record.name ?? peer}"`)
    const hint = names.length === 0 ? '' : ` Check the nodes that hold it, such as ${names.join(', ')}.`
    const text = `No replica has ${verb} map "${name}" within ${STALL_MS} ms.${hint} The node keeps trying, so ask again later.`
    return new MeshError('ERR_TIMEOUT', text, { details: { peers } })
  }

  /** Brings the membership entry up to date, and returns its version. */
  #announce(): number {
    const { map } = this
    let state: ReplicaState = map.replica.isReady ? 'ready' : 'opening'
    if (!map.durable && this.#isEnding) state = 'leaving'
    else if (!map.isOpen || (this.#wasStored && state === 'opening')) state = 'stored'
    if (this.#entry?.state !== state)
      this.#entry = { state, version: this.#c.membership.set(ENTRY_PREFIX + map.id, state) }
    return this.#entry.version
  }
}

/** Whether the holder can take responsibility for writes. */
function stays({ state }: Holder): boolean {
  return state !== 'leaving'
}
