/** Gathers the leader's changes into commands and proposes them. */

import type { MeshError } from '../../../protocols/errors.ts'
import { Fragment } from '../../../protocols/paged-groups/constants.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { VoterDisks } from '../control-plane/voter-disks.ts'
import type { Usage } from '../core/control-plane/disk-plan.ts'
import type { Replica } from '../replica/replica.ts'

/** A command is closed at about this size, since reading one item reads its whole page. */
const PAGE_BYTES = 131_072
/** While this many commands are being replicated, the next one keeps growing. */
const MAX_IN_FLIGHT = 2
/** The bytes given to Raft at a time, well below its own limit. */
const MAX_PROPOSED_BYTES = 8 * 2 ** 20
/** Beyond this, the leader refuses further changes until some are committed. */
const MAX_PENDING_BYTES = 32 * 2 ** 20
/** The estimated size of a section without its values. */
const SECTION_BYTES = 64

export interface ProposerComponents {
  readonly clock: Clock
  readonly replica: Pick<Replica, 'propose' | 'lacksSpace'>
  readonly disks: VoterDisks
  /** The largest log entry. */
  readonly entryBytes: number
  /** A command was not committed, or may not have been. The proposer has stopped. */
  failed(): void
}

/** `results` is the state machine's outcome, with one byte for each item. */
export interface Applied {
  readonly index: number
  readonly results: Uint8Array
}

interface PendingCommand<Section> extends PromiseWithResolvers<Applied> {
  readonly sections: Section[]
  items: number
  bytes: number
}

/** Invariant: commands are applied in the order of their changes, and none is applied after one that has failed. */
export abstract class Proposer<Section> {
  readonly disks: VoterDisks
  /** When an entry was last applied, in monotonic ms. */
  appliedAt = Number.NEGATIVE_INFINITY
  readonly #components: ProposerComponents
  /** The commands that Raft does not have yet. Only the last takes more sections. */
  readonly #queue: PendingCommand<Section>[] = []
  #last: PendingCommand<Section> | undefined
  #inFlight = 0
  #pendingBytes = 0
  #scheduled = false
  #proposing = false
  /** Set while the open command waits for more changes. */
  #linger: Timer | undefined
  #stopReason: unknown

  constructor(components: ProposerComponents) {
    this.#components = components
    this.disks = components.disks
  }

  get isCommitting(): boolean {
    return this.#inFlight > 0
  }

  get full(): boolean {
    if (this.#components.replica.lacksSpace) return true
    return this.#pendingBytes > 0 && this.#pendingBytes > Math.min(MAX_PENDING_BYTES, this.disks.maxPending)
  }

  /**
   * Says why the voters' disks cannot take `bytes` more of backlog, if so. `owned` gives the backlog of their agent or
   * topic. Throws `ERR_OVERLOADED`.
   */
  refusal(state: Usage, bytes: number, owned?: () => number): MeshError | undefined {
    return this.disks.refusal(state, bytes, this.#pendingBytes, owned)
  }

  /** Resolves once everything added so far is applied. */
  get committed(): Promise<Applied> {
    return (this.#last ?? this.#open()).promise
  }

  /** `size` is an estimate of the result's length. */
  protected abstract encode(time: number, sections: readonly Section[], size: number): Uint8Array

  /** Proposes a command even without changes, so that the table sees the time. */
  tick(): Promise<Applied> {
    return this.#open().promise
  }

  /** Returns the index of its first item in the results of `committed`. */
  protected addSection(section: Section, items: number, bytes: number): number {
    const command = this.#open(bytes)
    command.sections.push(section)
    command.items += items
    command.bytes += bytes + SECTION_BYTES
    this.#pendingBytes += bytes + SECTION_BYTES
    return command.items - items
  }

  /** If the last `items` are all that is queued, they wait up to `ms` for the next change and share its commit. */
  protected linger(items: number, ms: number): void {
    if (this.#queue[0]?.items === items) this.#linger ??= this.#components.clock.after(ms, () => this.endLinger())
  }

  protected endLinger(): void {
    if (this.#linger === undefined) return
    this.#linger.cancel()
    this.#linger = undefined
    this.#schedule()
  }

  #open(bytes = 0): PendingCommand<Section> {
    this.endLinger()
    const open = this.#queue.at(-1)
    if (open !== undefined && open.bytes + bytes <= PAGE_BYTES) return open
    const { promise, resolve, reject } = Promise.withResolvers<Applied>()
    const command = (this.#last = { promise, resolve, reject, sections: [], items: 0, bytes: 0 })
    command.promise.catch(() => {})
    if (this.#stopReason === undefined) this.#queue.push(command)
    else command.reject(this.#stopReason)
    this.#schedule()
    return command
  }

  #schedule(): void {
    if (this.#scheduled || this.#queue.length === 0) return
    this.#scheduled = true
    this.#components.clock.endOfIteration(() => {
      this.#scheduled = false
      void this.#proposeQueued()
    })
  }

  async #proposeQueued(): Promise<void> {
    if (this.#proposing) return
    this.#proposing = true
    while (this.#queue.length > (this.#inFlight < MAX_IN_FLIGHT && this.#linger === undefined ? 0 : 1)) {
      const rest = this.#propose(this.#queue.shift()!)
      if (rest !== undefined) await rest
    }
    this.#proposing = false
  }

  /** Returns a promise if the command is so large that later ones must wait until Raft has all of it. */
  #propose(command: PendingCommand<Section>): Promise<void> | undefined {
    const { clock, entryBytes } = this.#components
    const bytes = this.encode(Math.floor(clock.now()), command.sections, command.bytes + 256)
    this.#inFlight++
    const proposed = this.#proposeEntries(bytes, command)
    return bytes.length > Math.max(entryBytes, MAX_PROPOSED_BYTES) ? proposed : undefined
  }

  async #proposeEntries(bytes: Uint8Array, command: PendingCommand<Section>): Promise<void> {
    const { clock, replica, entryBytes } = this.#components
    const applied = (): void => void (this.appliedAt = clock.monotonic())
    const step = entryBytes - 1
    try {
      for (let at = 0, waitAt = MAX_PROPOSED_BYTES; at < bytes.length; at += step) {
        if (this.#stopReason !== undefined) throw this.#stopReason
        const isLast = at + step >= bytes.length
        const proposal = replica.propose(entryOf(bytes.subarray(at, at + step), at === 0, isLast))
        if (isLast) {
          const { index, outcome } = await proposal
          applied()
          command.resolve({ index, results: (outcome as { value: Uint8Array }).value })
        } else if (at < waitAt) proposal.then(applied, (error: unknown) => this.#fail(error))
        else {
          waitAt += MAX_PROPOSED_BYTES
          await proposal
        }
      }
    } catch (error) {
      command.reject(error)
      this.#fail(error)
    }
    this.#inFlight--
    this.#pendingBytes -= command.bytes
    command.sections.length = 0
    this.#schedule()
  }

  #fail(error: unknown): void {
    if (this.#stopReason !== undefined) return
    this.stop(error)
    this.#components.failed()
  }

  stop(reason: unknown): void {
    this.#stopReason ??= reason
    this.#linger?.cancel()
    for (const command of this.#queue.splice(0)) command.reject(reason)
  }
}

function entryOf(part: Uint8Array, isFirst: boolean, isLast: boolean): Uint8Array {
  const entry = Buffer.allocUnsafe(part.length + 1)
  if (isFirst) entry[0] = isLast ? Fragment.whole : Fragment.first
  else entry[0] = isLast ? Fragment.last : Fragment.middle
  entry.set(part, 1)
  return entry
}
