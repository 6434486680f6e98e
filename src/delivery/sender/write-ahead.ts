import { MeshError } from '../../../protocols/errors.ts'
import type { Store } from '../../storage/types.ts'
import type { Claim } from '../core/sequence-allocator.ts'
import type { OutboxStore } from './outbox-store.ts'
import type { ProducerSequences, Reservation } from './producer-sequences.ts'
import type { TrackedSend } from './tracked-send.ts'

export interface WriteAheadComponents {
  store: () => Store
  numbers: ProducerSequences
  outboxStore: OutboxStore
}

/** Whoever decides what comes of a record. */
export interface WriteAheadOwner {
  /** All that has to be on disk before it leaves is there. */
  carry(trackedSend: TrackedSend): void
  stored(writing: PendingWrite): void
  /** `waits`: the attempt at the member that it has waits for it, and ends here where nobody is told. */
  unstored(writing: PendingWrite, error: unknown): void
}

/** A record on its way to disk, as it was when it was written. */
export class PendingWrite {
  readonly trackedSend: TrackedSend
  readonly claim: Claim | undefined
  readonly claimedAt: string
  /** Its attempt may begin before it is on disk. */
  readonly early: boolean
  /** An attempt waits for it. */
  waits = false

  constructor(trackedSend: TrackedSend, early: boolean) {
    this.trackedSend = trackedSend
    this.claim = trackedSend.claim
    this.claimedAt = trackedSend.claimedAt
    this.early = early
  }
}

/** What reaches the disk together. */
class Group {
  readonly written: Promise<void>
  /** Resolves when its end was told, whichever it was. */
  readonly ended: Promise<void>
  readonly writings: PendingWrite[] = []
  readonly reservations: Reservation[] = []

  constructor(written: Promise<void>, tell: (group: Group, error?: unknown) => void) {
    this.written = written
    this.ended = written.then(
      () => tell(this),
      (error: unknown) => tell(this, error)
    )
  }
}

/**
 * Puts the records of messages on disk and lets the messages leave, in the order of the writes: after their records, or,
 * what is sent at least once, beside its first, so that disk and network take their time together.
 *
 * Why that keeps every promise: its sender is told 'stored' when it is, as before. A crash before that leaves a message that
 * may have been delivered and that this node does not know: it is not sent again, and since its number lies below a bound
 * that was on disk before it left, no other message ever has it. A write that fails refuses a message that may have been
 * delivered, as a time-out does. So what is exactly-once, was named by its sender or was a letter waits for its record, and
 * so does every attempt after the first (`ended`): a record on disk must not name a number that was given up.
 */
export class WriteAhead {
  readonly #components: WriteAheadComponents
  readonly #owner: WriteAheadOwner
  /** On their way, oldest first. */
  readonly #groups: Group[] = []
  /** Writings that an attempt waits for. */
  #waiting = 0
  /** New messages that wait for the store to look for room on a full disk. */
  #held: Group | undefined

  constructor(components: WriteAheadComponents, owner: WriteAheadOwner) {
    this.#components = components
    this.#owner = owner
  }

  /** Puts it on disk as it is now. Its draft must be here. */
  write(trackedSend: TrackedSend): PendingWrite {
    const held = isIntake(trackedSend) && (this.#held !== undefined || this.#components.store().full === true)
    const writing = new PendingWrite(trackedSend, !held && !trackedSend.writing && mayLeaveEarly(trackedSend))
    const group = held ? this.#hold(trackedSend) : this.#put(trackedSend)
    trackedSend.writing = true
    trackedSend.writes++
    group.writings.push(writing)
    return writing
  }

  /** The same, and then the attempt at the member that it has. */
  send(trackedSend: TrackedSend): void {
    const writing = this.write(trackedSend)
    if (this.#waiting === 0 && this.#mayPrecede(writing)) {
      this.#owner.carry(trackedSend)
    } else {
      writing.waits = true
      this.#waiting++
    }
  }

  /** Stores its attempt counts. On a full disk that is done only for a crash that is recorded in advance. */
  note(trackedSend: TrackedSend): Pick<Group, 'ended'> {
    return this.#components.store().full && !trackedSend.precharged
      ? { ended: Promise.resolve() }
      : this.#put(trackedSend)
  }

  #hold({ bytes }: TrackedSend): Group {
    this.#held ??= new Group(this.#components.store().makeRoom!(bytes), (group, error) => {
      this.#held = undefined
      if (error === undefined) {
        for (const writing of group.writings.splice(0)) {
          const next = writing.trackedSend.gone ? group : this.#put(writing.trackedSend)
          next.writings.push(writing)
        }
      }
      this.#report(group, error ?? new MeshError('ERR_STORAGE', 'The message ended before it was stored.'))
    })
    return this.#held
  }

  #put(trackedSend: TrackedSend): Group {
    const { store, numbers, outboxStore } = this.#components
    const changes = outboxStore.changes(trackedSend)
    const { claim, claimedAt } = trackedSend
    const reservation = claim === undefined ? undefined : numbers.reserve(claimedAt, changes)
    const written = store().write(changes, trackedSend.stored ? 'drain' : isIntake(trackedSend) ? 'intake' : 'normal')
    let group = this.#groups.at(-1)
    // What shares an fdatasync shares its promise: nothing is made for each message.
    if (group?.written !== written) this.#groups.push((group = new Group(written, this.#tell)))
    if (reservation !== undefined) group.reservations.push(reservation)
    return group
  }

  /** Resolves when it was told of all that is on its way. */
  ended(): Promise<void> | undefined {
    return (this.#held ?? this.#groups.at(-1))?.ended
  }

  #mayPrecede({ early, claim, claimedAt }: PendingWrite): boolean {
    return early && claim !== undefined && this.#components.numbers.for(claimedAt).mayLeave(claim)
  }

  readonly #tell = (group: Group, error?: unknown): void => {
    this.#groups.splice(this.#groups.indexOf(group), 1)
    this.#report(group, error)
  }

  #report(group: Group, error: unknown): void {
    for (const reservation of group.reservations) {
      if (error === undefined) reservation.done()
      else reservation.failed()
    }
    for (const writing of group.writings) {
      writing.trackedSend.writes--
      if (error === undefined) this.#owner.stored(writing)
      else this.#owner.unstored(writing, error)
    }
    for (const writing of group.writings) this.#proceed(writing, error === undefined)
    this.#advance()
  }

  /** What waits only for its number, or for those before it, goes on. */
  #advance(): void {
    for (const { writings } of this.#groups) {
      for (const writing of writings) {
        if (writing.waits && !this.#mayPrecede(writing)) return
        this.#proceed(writing, true)
      }
    }
  }

  #proceed(writing: PendingWrite, may: boolean): void {
    if (!writing.waits) return
    writing.waits = false
    this.#waiting--
    if (may) this.#owner.carry(writing.trackedSend)
  }
}

function mayLeaveEarly({ template, name, resent }: TrackedSend): boolean {
  return template.delivery === 'at-least-once' && template.acknowledged && name === undefined && !resent
}

/** Whether its record adds to the store, as opposed to updating or replacing one. */
function isIntake({ stored, replaces }: TrackedSend): boolean {
  return !stored && replaces === undefined
}
