/** Orders the disk writes of durable messages against their transmission. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import type { Claim } from '../../core/sequence-allocator.ts'
import type { Attempt } from '../sends/attempt.ts'
import type { ProducerSequences, Reservation } from '../sends/producer-sequences.ts'
import type { TrackedSend } from '../sends/tracked-send.ts'
import { DeferredWrites } from './deferred-writes.ts'
import type { OutboxStore } from './outbox-store.ts'

export interface WriteAheadComponents {
  self: string
  clock: Clock
  store: () => Store
  numbers: ProducerSequences
  outboxStore: OutboxStore
}

export interface WriteAheadOwner {
  /** The message may be transmitted now. */
  transmit(attempt: Attempt<TrackedSend>): void
  stored(writing: PendingWrite): void
  /** The write failed. The owner must also end the attempt that is `waiting` for it. */
  unstored(writing: PendingWrite, error: unknown): void
}

/** A pending write, with the sequence number that it contains. */
export class PendingWrite {
  readonly send: TrackedSend
  readonly claim: Claim | undefined
  readonly peer: string
  /** The message may be sent before the write completes. */
  readonly early: boolean
  /** The attempt that is waiting for this write. */
  waiting: Attempt<TrackedSend> | undefined

  constructor(send: TrackedSend, early: boolean) {
    this.send = send
    this.claim = send.numbering.claim
    this.peer = send.numbering.peer
    this.early = early
  }
}

/** Writes that share one sync. */
class Group {
  readonly written: Promise<void>
  /** Resolves once the result has been reported, whether success or failure. */
  readonly ended: Promise<void>
  readonly writings: PendingWrite[] = []
  readonly reservations: Reservation[] = []

  constructor(written: Promise<void>, notify: (group: Group, error?: unknown) => void) {
    this.written = written
    this.ended = written.then(
      () => notify(this),
      (error: unknown) => notify(this, error)
    )
  }
}

/**
 * Releases messages in write order, normally once they are stored. The first attempt of an at-least-once message is
 * sent alongside its write, so disk and network latency overlap. `DeferredWrites` may skip that write.
 *
 * This is safe because the caller gets 'stored' only after the write. An earlier crash leaves a message that may have
 * been delivered but is never resent, and its reserved number is never reused. A failed write rejects a message that
 * may have been delivered, as a timeout does.
 *
 * Exactly-once messages, messages with a caller-supplied id and replays always wait for their record. So do retries
 * (`ended`), because a stored record must not name a released number.
 */
export class WriteAhead {
  readonly #components: WriteAheadComponents
  readonly #owner: WriteAheadOwner
  readonly #deferred: DeferredWrites
  /** Pending groups, oldest first. */
  readonly #groups: Group[] = []
  /** The number of writes that an attempt waits for. */
  #waiting = 0
  /** New messages that wait for the store to look for room on a full disk. */
  #held: Group | undefined

  constructor(components: WriteAheadComponents, owner: WriteAheadOwner) {
    this.#components = components
    this.#owner = owner
    this.#deferred = new DeferredWrites(components.clock, (send) => {
      // The causal stamp belongs to the transmission, and must not be stored.
      send.draft!.stamp = undefined
      this.#submit(new PendingWrite(send, false), this.#put(send))
    })
  }

  /** Whether an attempt waits for a write. */
  get isHoldingBack(): boolean {
    return this.#waiting > 0
  }

  /** Stores the message's current state. Its draft must be in memory. */
  write(send: TrackedSend): PendingWrite {
    this.flush()
    const held = isIntake(send) && (this.#held !== undefined || this.#components.store().full === true)
    const writing = new PendingWrite(send, !held && !send.copy.submitted && mayLeaveEarly(send))
    this.#submit(writing, held ? this.#hold(send) : this.#put(send))
    return writing
  }

  #submit(writing: PendingWrite, group: Group): void {
    const { send } = writing
    send.copy.submitted = true
    send.copy.writes++
    group.writings.push(writing)
  }

  /** Stores the message and transmits it as early as is safe. */
  send(attempt: Attempt<TrackedSend>): void {
    if (this.#mayDefer(attempt)) {
      this.#defer(attempt)
      this.#owner.transmit(attempt)
      return
    }
    const writing = this.write(attempt.send)
    if (this.#waiting === 0 && this.#mayPrecede(writing)) {
      this.#owner.transmit(attempt)
    } else {
      writing.waiting = attempt
      this.#waiting++
    }
  }

  /** A handler on this node may end the process, so its message needs a record to count that crash. */
  #mayDefer({ send, peer }: Attempt<TrackedSend>): boolean {
    const { self, store, numbers } = this.#components
    const { claim } = send.numbering
    if (!this.#deferred.accepts(send) || send.copy.submitted || !mayLeaveEarly(send) || peer === self) return false
    const isBlocked = this.#waiting > 0 || this.#held !== undefined || store().full === true
    return !isBlocked && send.template.group === undefined && claim !== undefined && numbers.for(peer).maySend(claim)
  }

  #defer({ send, peer }: Attempt<TrackedSend>): void {
    const store = this.#components.store()
    const changes: Change[] = []
    const reservation = this.#components.numbers.reserve(peer, changes)
    if (reservation !== undefined) {
      // A reservation depends on no record, so it may overtake them.
      store.beforeWrite = undefined
      this.#groupOf(store.write(changes)).reservations.push(reservation)
    }
    store.beforeWrite = this.flush
    send.copy.submitted = true
    this.#deferred.add(send)
  }

  /** Submits the deferred records. Call it before a deferred message does anything other than being delivered. */
  readonly flush = (): void => this.#deferred.flush()

  stop(): void {
    this.#deferred.stop()
  }

  /** Stores its attempt counts. On a full disk that is done only for a crash that is recorded in advance. */
  update(send: TrackedSend): Promise<void> {
    this.flush()
    return this.#components.store().full && !send.copy.precharged ? Promise.resolve() : this.#put(send).ended
  }

  #hold({ bytes }: TrackedSend): Group {
    this.#held ??= new Group(this.#components.store().reclaimSpace!(bytes), (group, error) => {
      this.#held = undefined
      if (error === undefined) {
        for (const writing of group.writings.splice(0)) {
          const next = writing.send.gone ? group : this.#put(writing.send)
          next.writings.push(writing)
        }
      }
      this.#report(group, error ?? new MeshError('ERR_STORAGE', 'The message ended before it was stored.'))
    })
    return this.#held
  }

  #put(send: TrackedSend): Group {
    const { store, numbers, outboxStore } = this.#components
    const changes = outboxStore.changes(send)
    const { claim, peer } = send.numbering
    const reservation = claim === undefined ? undefined : numbers.reserve(peer, changes)
    const written = store().write(
      changes,
      send.copy.stored || send.copy.body ? 'drain' : isIntake(send) ? 'intake' : 'normal'
    )
    const group = this.#groupOf(written)
    if (reservation !== undefined) group.reservations.push(reservation)
    return group
  }

  #groupOf(written: Promise<void>): Group {
    let group = this.#groups.at(-1)
    // Writes in one fdatasync share a promise, so no promise is allocated per message.
    if (group?.written !== written) this.#groups.push((group = new Group(written, this.#notify)))
    return group
  }

  /** Resolves once all pending writes have been reported. */
  ended(): Promise<void> | undefined {
    return (this.#held ?? this.#groups.at(-1))?.ended
  }

  #mayPrecede({ early, claim, peer }: PendingWrite): boolean {
    return early && claim !== undefined && this.#components.numbers.for(peer).maySend(claim)
  }

  readonly #notify = (group: Group, error?: unknown): void => {
    this.#groups.splice(this.#groups.indexOf(group), 1)
    this.#report(group, error)
  }

  #report(group: Group, error: unknown): void {
    for (const reservation of group.reservations) {
      if (error === undefined) reservation.done()
      else reservation.failed()
    }
    for (const writing of group.writings) {
      writing.send.copy.writes--
      if (writing.early && error === undefined) this.#deferred.observe(writing.send)
      if (error === undefined) this.#owner.stored(writing)
      else this.#owner.unstored(writing, error)
    }
    for (const writing of group.writings) this.#proceed(writing, error === undefined)
    this.#advance()
  }

  /** Releases early messages that waited only for their reservation or their predecessors. */
  #advance(): void {
    for (const { writings } of this.#groups) {
      for (const writing of writings) {
        if (writing.waiting !== undefined && !this.#mayPrecede(writing)) return
        this.#proceed(writing, true)
      }
    }
  }

  #proceed(writing: PendingWrite, may: boolean): void {
    const { waiting } = writing
    if (waiting === undefined) return
    writing.waiting = undefined
    this.#waiting--
    if (may) this.#owner.transmit(waiting)
  }
}

function mayLeaveEarly({ template, identity, resent }: TrackedSend): boolean {
  return template.delivery === 'at-least-once' && template.acknowledged && identity === undefined && !resent
}

/** Whether its record adds to the store, as opposed to updating or replacing one. */
function isIntake({ copy: { stored, replaces, body } }: TrackedSend): boolean {
  return !stored && replaces === undefined && body === undefined
}
