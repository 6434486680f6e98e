/** Manages the node's Raft replicas and handles `protocols/raft`. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeMessages } from '../../../protocols/raft/codec.ts'
import { COUNTED_KINDS, Kind, MAX_COMMAND_BYTES, RAFT } from '../../../protocols/raft/constants.ts'
import type { GroupMessage } from '../../../protocols/raft/messages.ts'
import { decodeStoreList } from '../../../protocols/raft/stores.ts'
import { attemptAll } from '../../base/attempt-all.ts'
import type { Random } from '../../base/core/machine.ts'
import type { Clock, Disk, Timer } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import type { Store } from '../../storage/types.ts'
import type { Message } from '../core/raft/types.ts'
import { checkGroup, checkMembers } from './members.ts'
import { RaftTransport } from './raft-transport.ts'
import { Replica } from './replica.ts'
import { loadReplica } from './store/load.ts'
import { type ConsensusEvent, DEFAULT_OPTIONS, type ReplicaOptions, type Replicated } from './types.ts'

export interface ReplicaManagerComponents {
  /** This node's peer ID. */
  readonly self: string
  readonly clock: Clock
  readonly random: Random
  readonly links: Links
  store(): Store
  /** The folder for markers kept outside the store. Undefined without a data folder. */
  readonly marks?: Disk | undefined
  /** The largest frame that every node accepts, in bytes. */
  readonly maxFrame: number
  /** Takes precedence over each group's own options. */
  readonly replicaOptions?: Partial<ReplicaOptions> | undefined
  emit(event: ConsensusEvent): void
  /** Whether the peer is in the mesh now. Former members are sent fences only then. Default: true. */
  isAlive?: ((peer: string) => boolean) | undefined
  /** Whether the peer may be a voter or learner. By default all may. */
  admits?: ((peer: string, group: string) => boolean) | undefined
}

export interface GroupOptions {
  /** The initial voters, in any order. They must be the same on every member and across restarts. */
  readonly voters: readonly string[]
  /** Default: none. */
  readonly learners?: readonly string[] | undefined
  /** The state before the first command. */
  readonly state: Replicated
  readonly options?: Partial<ReplicaOptions> | undefined
  /** By default, each of these is the name under which the group is stored. */
  readonly names?: GroupNames | undefined
  /** Keeps the replica in this store and away from the network, so that it can never become a member. */
  readonly detachedIn?: Store | undefined
  /** Called if the store has no data of the group. It may throw to leave the store as it is. */
  readonly beforeCreate?: (() => void) | undefined
}

export interface GroupNames {
  /** The name in frames. */
  readonly wire: string
  /** The name in events and errors. */
  readonly shown: string
  /** The name to which access rules apply. */
  readonly rules: string
}

/** As in etcd: one heartbeat per tick, and an election after 10 to 20 silent ticks. */
const TICK_MS = 100
/** Space reserved in a frame for the group name, numbers and configurations. */
const FRAME_OVERHEAD = 32_768

/** All replicas share links, one timer and heartbeat frames. */
export class ReplicaManager implements LinkHandler {
  readonly protocol = RAFT
  readonly lanes = ['control', 'normal', 'bulk'] as const
  readonly counted = COUNTED_KINDS
  /** Counts messages for unknown or stopped groups, or from unauthorized peers. */
  dropped = 0
  readonly #components: ReplicaManagerComponents
  readonly #outgoing: RaftTransport
  /** By wire name. The value is undefined while the group is opening. */
  readonly #groups = new Map<string, Replica | undefined>()
  /** The name for access rules, by wire name. */
  readonly #ruleNames = new Map<string, string>()
  #timer: Timer | undefined
  #tickedAt = 0
  #stopped = false

  constructor(parts: ReplicaManagerComponents) {
    this.#components = parts
    this.#outgoing = new RaftTransport(parts.links, (peer, group) => this.#groups.get(group)?.unreachable(peer))
    parts.links.register(this)
  }

  /**
   * Opens or creates the local replica. A non-member stays idle until a leader adds it. Rejects with `ERR_CONFIG`,
   * `ERR_ALREADY_REGISTERED`, `ERR_VOTERS_MISMATCH`, `ERR_STORAGE`, or `ERR_CORRUPT` if acknowledged data is missing.
   */
  async open(
    stored: string,
    { voters, learners = [], state, options = {}, names, detachedIn, beforeCreate }: GroupOptions
  ): Promise<Replica> {
    const { wire: group = stored, shown = stored, rules = stored } = names ?? {}
    checkGroup(group)
    checkMembers({ voters, learners })
    if (this.#stopped) throw stoppedError()
    if (this.#groups.has(group)) throw new MeshError('ERR_ALREADY_REGISTERED', `Group "${group}" is already open.`)
    const { self, clock, random, store, marks, emit: report } = this.#components
    this.#groups.set(group, undefined)
    try {
      const first = { voters, outgoing: [], learners }
      const loaded = await loadReplica(
        detachedIn ?? store(),
        stored,
        self,
        first,
        detachedIn ? undefined : marks,
        beforeCreate
      )
      if (this.#stopped) throw stoppedError()
      const send = (message: Message): void => this.#outgoing.send(group, message)
      const parts = { group: shown, self, clock, random, loaded, state, send, report }
      const replica = new Replica({
        ...parts,
        options: this.#optionsOf({ ...options, ...this.#components.replicaOptions }),
        maxCommand: this.#maxCommand,
        movedAt: (peer) => this.#components.links.movedAt(peer, RAFT),
        founders: voters,
        sendStores: (to, list) => this.#outgoing.sendStores(to, { ...list, group }),
        isAlive: this.#components.isAlive ?? (() => true)
      })
      await replica.start()
      if (this.#stopped) {
        replica.stop()
        throw stoppedError()
      }
      if (detachedIn !== undefined) return replica
      this.#groups.set(group, replica)
      this.#ruleNames.set(group, rules)
      if (this.#timer === undefined) this.#tickFrom(clock.monotonic())
      return replica
    } catch (error) {
      this.#groups.delete(group)
      throw error
    }
  }

  /** Like `open`, for voters that are only a hint: a stored log's own voters take precedence. */
  async openWithStoredVoters(group: string, options: GroupOptions): Promise<Replica> {
    try {
      return await this.open(group, options)
    } catch (error) {
      if (!(error instanceof MeshError) || error.code !== 'ERR_VOTERS_MISMATCH') throw error
      return this.open(group, { ...options, voters: (error.details as { first: readonly string[] }).first })
    }
  }

  get(group: string): Replica | undefined {
    return this.#groups.get(group)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    for (const replica of this.#groups.values()) replica?.stop()
    this.#groups.clear()
  }

  /** A command must fit in one frame. */
  get #maxCommand(): number {
    return Math.min(MAX_COMMAND_BYTES, this.#components.maxFrame - FRAME_OVERHEAD)
  }

  #optionsOf(given: Partial<ReplicaOptions>): ReplicaOptions {
    const { maxAppendBytes = 262_144, chunkBytes = 262_144, ...raft } = given.raft ?? {}
    const limit = this.#maxCommand
    const bounds = { maxAppendBytes: Math.min(limit, maxAppendBytes), chunkBytes: Math.min(limit, chunkBytes) }
    return { ...DEFAULT_OPTIONS, ...given, raft: { ...raft, ...bounds } }
  }

  #tickFrom(now: number): void {
    this.#tickedAt = now
    this.#timer = this.#components.clock.after(TICK_MS, () => this.#tick())
  }

  /** Ticks must never run fast, so a late timer produces only one tick and an early timer none. */
  #tick(): void {
    const { clock } = this.#components
    const now = clock.monotonic()
    const early = this.#tickedAt + TICK_MS - now
    if (early > 0) {
      this.#timer = clock.after(early, () => this.#tick())
      return
    }
    this.#tickFrom(now)
    attemptAll(this.#groups.values(), (replica) => replica?.tick())
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    if (kind === Kind.stores) {
      const list = decodeStoreList(body)
      this.#replicaFor(link.peer, list.group)?.receiveStores(link.peer, list)
      return
    }
    const counted = COUNTED_KINDS.has(kind)
    // Copy, because the log retains the data and the link reuses its buffer.
    const messages = decodeMessages(kind, counted ? new Uint8Array(body) : body)
    for (const message of messages) this.#receive(link, message)
    // Credit can be returned immediately, since the leader's window bounds the data in flight.
    if (counted) link.consumed(body.byteLength)
  }

  /** The sender and its store id are taken from the authenticated link, so they cannot be forged. A member has a store. */
  #receive({ peer: from, reader }: Link, message: GroupMessage): void {
    const store = reader?.store
    if (store === undefined) this.dropped++
    else this.#replicaFor(from, message.group)?.receive({ from, to: this.#components.self, ...message }, store)
  }

  /** Returns the replica if it accepts the peer's frames, and counts the frame as dropped otherwise. */
  #replicaFor(peer: string, group: string): Replica | undefined {
    const replica = this.#groups.get(group)
    const isOpen = replica !== undefined && replica.ended === undefined
    if (isOpen && this.#components.admits?.(peer, this.#ruleNames.get(group)!) !== false) return replica
    this.dropped++
    return undefined
  }

  closed(link: Link): void {
    if (link.direction === 'inbound') return
    for (const replica of this.#groups.values()) replica?.unreachable(link.peer, link.lane !== 'normal')
  }
}
