/** Serves the requests that a worker makes about its attempts over its channel. */

import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { MAX_ITEM_BYTES, type WorkerItem } from '../../../../protocols/http2/channel.ts'
import { type CommandRequest, type LateUndo, readCommands } from '../../../../protocols/http2/commands.ts'
import { type Assignment, type Carrier, deliveryOf, type Liveness } from './assignment.ts'
import { dataIn } from './worker-values.ts'

/** A held request is answered after this much, so that the worker can forget the progress that is stored. */
const ACK_COMMANDS = 64
const ACK_BYTES = MAX_ITEM_BYTES / 4
/** The most ids that one worker looks up at a time. Each may cost a call to the leader. */
const MAX_LOOKUPS = 64
/** The most lookups that may wait. */
const MAX_QUEUED_LOOKUPS = 65_536

export interface CarriedAttemptsHost {
  readonly liveness: Liveness
  /** Takes an item as JSON, and the number of its attempt. */
  send(item: string, job: number): void
  /** Whether an item of this length may be sent now. */
  fits(length: number): boolean
  /** Calls `flush()` at the end of this event loop iteration. */
  flushSoon(): void
  /** Resolves with the assignment if this gateway holds it. With `follows`, it takes the attempt over if it can. */
  locate(id: string, follows: boolean): Promise<Assignment | 'elsewhere' | 'over'>
}

class CarriedAttempt implements Carrier {
  readonly job: number
  readonly id: string
  readonly assignment: Assignment
  readonly liveness: Liveness
  readonly changed: () => void
  /** The request that waits for events. */
  held: CommandRequest | undefined
  /** The held request was meant for another gateway. */
  isMisplaced = false
  unacknowledged = { commands: 0, bytes: 0 }
  awaitsRoom = false
  isEnding = false

  constructor(
    job: number,
    id: string,
    assignment: Assignment,
    liveness: Liveness,
    changed: Set<CarriedAttempt>,
    flushSoon: () => void
  ) {
    this.job = job
    this.id = id
    this.assignment = assignment
    this.liveness = liveness
    this.changed = () => {
      changed.add(this)
      flushSoon()
    }
  }
}

/**
 * The channel carries only the common case: small requests about an assignment that this gateway holds. In any other
 * case the attempt is *detached*, and its worker repeats the request on the routes, which forward, refuse or limit it.
 */
export class CarriedAttempts {
  readonly #host: CarriedAttemptsHost
  readonly #attempts = new Map<number, CarriedAttempt>()
  readonly #changed = new Set<CarriedAttempt>()
  /** The attempts that are being looked up. The worker may give one up meanwhile. */
  readonly #attaching = new Set<number>()
  /** The jobs that were too large to carry, until the worker confirms them on the routes. */
  readonly #offered = new Set<Assignment>()
  readonly #lookups = new Set<() => Promise<void>>()
  #openLookups = 0
  #isClosed = false

  constructor(host: CarriedAttemptsHost) {
    this.#host = host
  }

  /** Whether an attempt is still being taken over. */
  get isAttaching(): boolean {
    return this.#openLookups > 0
  }

  get hasReplicatedJob(): boolean {
    return this.#attempts.values().some(({ assignment }) => assignment.run !== undefined)
  }

  offer(assignment: Assignment): void {
    this.#offered.add(assignment)
  }

  forgetConfirmedOffers(): void {
    for (const assignment of this.#offered) if (!assignment.isUnconfirmed) this.#offered.delete(assignment)
  }

  add(job: number, id: string, assignment: Assignment): void {
    const { liveness, flushSoon } = this.#host
    const attempt = new CarriedAttempt(job, id, assignment, liveness, this.#changed, flushSoon)
    this.detach(job)
    this.#attempts.set(job, attempt)
    assignment.carry(attempt)
    if (assignment.isInterrupted) attempt.changed()
  }

  attach(job: number, id: string): void {
    if (this.#lookups.size >= MAX_QUEUED_LOOKUPS) return void this.#tell('detached', job)
    this.#attaching.add(job)
    this.#lookUp(async () => {
      const found = await this.#host.locate(id, true)
      if (!this.#attaching.delete(job)) return
      if (typeof found === 'string' || found.channel === undefined) return this.#tell('detached', job)
      this.add(job, id, found)
      this.#tell('attached', job)
    })
  }

  detach(job: number): void {
    this.#attaching.delete(job)
    const attempt = this.#attempts.get(job)
    if (attempt === undefined) return
    this.#attempts.delete(job)
    if (attempt.assignment.carrier === attempt) attempt.assignment.carry(undefined)
  }

  /** `bytes` estimates the size of the request. */
  commands(job: number, given: unknown, bytes: number): void {
    const attempt = this.#attempts.get(job)
    if (attempt === undefined || attempt.isEnding) return
    const { assignment, unacknowledged } = attempt
    if (assignment.isInterrupted) return void attempt.changed()
    const channel = assignment.channel!
    try {
      const request = readCommands(given)
      if (channel.isSuperseded(request) || request.more) return void this.#refuse(attempt)
      assignment.confirm()
      const isOwn = channel.receive(request, bytes)
      if (isOwn && request.leave === 'now') assignment.giveBack()
      unacknowledged.commands += request.commands.length
      unacknowledged.bytes += bytes
      if (!request.push) Object.assign(attempt, { held: request, isMisplaced: !isOwn })
      if (!request.push || isAckDue(attempt)) attempt.changed()
    } catch {
      this.#refuse(attempt)
    }
  }

  part(item: Extract<WorkerItem, { op: 'part' }>): void {
    const attempt = this.#attempts.get(item.job)
    if (attempt === undefined || attempt.assignment.isInterrupted) return
    attempt.assignment.part(dataIn(item), item.index).then(
      (isStored) => (isStored ? this.#tell('accepted', item.job) : this.#refuse(attempt)),
      () => this.#refuse(attempt)
    )
  }

  /** Returns the jobs that the worker has not begun. A download does not need the channel, so only `leave` ends it. */
  withdrawUnconfirmed(isLeaving = false): void {
    for (const { assignment } of this.#attempts.values()) assignment.withdrawIfUnconfirmed()
    for (const assignment of this.#offered)
      if (isLeaving || !assignment.isBeingFetched) assignment.withdrawIfUnconfirmed()
  }

  /** The leases go on from the worker's last sign of life. Later ones do not count for a job that may not have arrived. */
  close(): void {
    this.#isClosed = true
    this.#lookups.clear()
    this.#attaching.clear()
    this.withdrawUnconfirmed()
    for (const { job, assignment } of this.#attempts.values()) if (assignment.isUnconfirmed) this.detach(job)
    this.#attempts.clear()
    this.#offered.clear()
  }

  /** Runs at the end of an iteration, because the events of a run that has just moved must not reach its handler. */
  flush(): void {
    for (const attempt of this.#changed) {
      this.#changed.delete(attempt)
      if (this.#attempts.get(attempt.job) !== attempt || attempt.isEnding) continue
      if (attempt.assignment.carrier !== attempt) this.#refuse(attempt)
      else if (attempt.assignment.takeInterruption() === undefined) this.#answer(attempt)
      else void this.#end(attempt)
    }
  }

  #answer(attempt: CarriedAttempt): void {
    const { held, assignment, job } = attempt
    const channel = assignment.channel!
    if (held === undefined || !(channel.isReadable || attempt.isMisplaced || this.#mayAcknowledge(attempt))) return
    const answer = channel.answer(held)
    if (!this.#host.fits(answer.length)) return void this.#refuse(attempt)
    attempt.held = undefined
    attempt.unacknowledged = { commands: 0, bytes: 0 }
    this.#host.send(`{"kind":"answer","job":${job},${answer.slice(1)}`, job)
  }

  /** While the voters are behind, the worker gets no acknowledgement, which slows its handler. */
  #mayAcknowledge(attempt: CarriedAttempt): boolean {
    if (attempt.awaitsRoom || !isAckDue(attempt)) return false
    const room = deliveryOf(attempt.assignment.context).job?.whenWritable()
    if (room === undefined) return true
    const resume = (): void => {
      attempt.awaitsRoom = false
      attempt.changed()
    }
    attempt.awaitsRoom = true
    room.then(resume, resume)
    return false
  }

  async #end(attempt: CarriedAttempt): Promise<void> {
    const { assignment, id } = attempt
    attempt.isEnding = true
    const hasSucceeded = (await assignment.run?.ended) ?? true
    const undo = await assignment.lateUndos()
    if (hasSucceeded) return this.#ended(attempt, undo)
    // Only the leader knows whether the attempt is over, or has moved to another gateway.
    this.#lookUp(async () => {
      if ((await this.#host.locate(id, false)) === 'over') this.#ended(attempt, undo)
      else this.#refuse(attempt)
    })
  }

  #ended(attempt: CarriedAttempt, undo: readonly LateUndo[]): void {
    if (this.#attempts.get(attempt.job) !== attempt) return
    this.detach(attempt.job)
    if (undo.length === 0) this.#tell('end', attempt.job)
    else this.#host.send(toPlainText({ kind: 'end', job: attempt.job, undo }), attempt.job)
  }

  #refuse(attempt: CarriedAttempt): void {
    if (this.#attempts.get(attempt.job) !== attempt) return
    this.detach(attempt.job)
    this.#tell('detached', attempt.job)
  }

  #tell(kind: 'attached' | 'detached' | 'accepted' | 'end', job: number): void {
    this.#host.send(`{"kind":"${kind}","job":${job}}`, job)
  }

  #lookUp(lookup: () => Promise<void>): void {
    if (this.#isClosed) return
    this.#lookups.add(lookup)
    if (this.#openLookups < MAX_LOOKUPS) void this.#runLookups()
  }

  async #runLookups(): Promise<void> {
    this.#openLookups++
    for (const lookup of this.#lookups) if (this.#lookups.delete(lookup)) await lookup()
    this.#openLookups--
  }
}

function isAckDue({ unacknowledged: { commands, bytes } }: CarriedAttempt): boolean {
  return commands >= ACK_COMMANDS || (commands > 0 && bytes >= ACK_BYTES)
}
