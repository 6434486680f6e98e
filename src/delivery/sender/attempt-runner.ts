/**
 * Runs one attempt of a tracked send: picks the receiver, assigns a sequence number, waits for the disk and transmits.
 */

import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import type { CallOutcome } from '../../routing/core/outcome.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { codeOf } from '../failures.ts'
import { AttemptSender } from './attempt-sender.ts'
import type { JobOwner } from './job-pools.ts'
import { OutboxLoader } from './outbox-loader.ts'
import { afterCoolDown, constraintsFor, type SendingComponents } from './send-policy.ts'
import type { SequencerClient } from './sequencer-client.ts'
import type { TrackedSend } from './tracked-send.ts'
import { type PendingWrite, WriteAhead, type WriteAheadComponents, type WriteAheadOwner } from './write-ahead.ts'

/** Limits how many first attempts on this node are recorded before their start, because each costs a disk sync. */
const PRECHARGE_INTERVAL_MS = 250
const PRECHARGE_BURST = 8

export interface AttemptRunnerComponents extends SendingComponents, WriteAheadComponents {
  /** For total order. */
  places: SequencerClient
}

/** Receives the results of attempts. */
export interface AttemptRunnerOwner {
  /** A receiver is available, so other messages for this destination may follow. */
  found(trackedSend: TrackedSend): void
  /** No receiver is available for a durable message, which must wait for one. */
  missed(trackedSend: TrackedSend, error: unknown): void
  settle(trackedSend: TrackedSend, error: unknown, delay: number | undefined, outcome?: CallOutcome): void
  /** The attempt failed before transmission. A `uncounted` attempt does not count towards the retry limit. */
  failed(trackedSend: TrackedSend, error: unknown, delay: number | undefined, final: boolean, uncounted?: boolean): void
  /** The message was not accepted, because it could not be stored or the node stopped. */
  refused(trackedSend: TrackedSend, error: unknown): void
}

/**
 * Invariants:
 * - A durable message is sent after its record and number are stored, or alongside its first write (`WriteAhead`).
 * - No number is sent that a later process could reuse.
 * - An exactly-once message that may have been handled keeps its number, unless its receivers are coordinated.
 */
export class AttemptRunner implements WriteAheadOwner, JobOwner<TrackedSend> {
  readonly #components: AttemptRunnerComponents
  readonly #owner: AttemptRunnerOwner
  readonly #sender: AttemptSender
  readonly #ahead: WriteAhead
  readonly #loader: OutboxLoader
  /** When the full burst is available again, in monotonic ms. */
  #prechargeRefilledAt = Number.NEGATIVE_INFINITY

  constructor(components: AttemptRunnerComponents, owner: AttemptRunnerOwner) {
    this.#components = components
    this.#owner = owner
    this.#sender = new AttemptSender(components)
    this.#ahead = new WriteAhead(components, this)
    this.#loader = new OutboxLoader(
      components.outboxStore,
      (trackedSend) => this.#start(trackedSend),
      (trackedSend, error) => owner.failed(trackedSend, error, undefined, (error as MeshError).code !== 'ERR_STORAGE')
    )
  }

  /** Stores the message. It is not accepted if this fails. */
  write(trackedSend: TrackedSend): void {
    this.#ahead.write(trackedSend)
  }

  /** Stores the attempt state without waiting. */
  note(trackedSend: TrackedSend): void {
    this.#ahead.note(trackedSend)
  }

  begin(trackedSend: TrackedSend): void {
    if (trackedSend.state !== 'in-flight') return
    if (trackedSend.draft === undefined || !this.#loader.idle) this.#loader.add(trackedSend)
    else this.#start(trackedSend)
  }

  /** Resumes after a wait, ahead of the newer messages that are being loaded. */
  #resume(trackedSend: TrackedSend): void {
    if (trackedSend.state === 'in-flight') this.#start(trackedSend)
  }

  #start(trackedSend: TrackedSend): void {
    if (trackedSend.template.group !== undefined && !isPlaced(trackedSend)) {
      this.#place(trackedSend)
      return
    }
    const { pools } = this.#components
    const { template } = trackedSend
    this.#sender.enter(trackedSend)
    // A worker that may still be running it is asked first, so that it recognises the copy.
    const waits = template.acknowledged && !this.#mayBeRunning(trackedSend)
    if (waits && pools.mustWait(template, trackedSend.wanted)) pools.add(trackedSend, this)
    else this.dispatch(trackedSend, undefined)
  }

  /** A worker has returned the message unstarted. It waits for a free worker within the same attempt. */
  returned(trackedSend: TrackedSend): void {
    const { numbers, pools } = this.#components
    this.#sender.forget(trackedSend)
    if (trackedSend.state !== 'in-flight') return
    // A copy from an earlier attempt could still reach the worker, so only a first attempt is released.
    if (trackedSend.pin !== undefined && trackedSend.attempts === 1 && !trackedSend.resent) {
      numbers.abandon(trackedSend)
      trackedSend.claim = undefined
      trackedSend.claimedAt = ''
      if (trackedSend.stored) this.note(trackedSend)
    }
    pools.add(trackedSend, this)
  }

  isPoison(trackedSend: TrackedSend, error: unknown): boolean {
    return this.#sender.isPoison(trackedSend, error)
  }

  /**
   * A handler on this node that ends the process leaves no sender to count the crash. So the crash of a durable message
   * is recorded before the handler starts, and taken back when it stops.
   */
  progress(trackedSend: TrackedSend, running: boolean): Promise<unknown> | undefined {
    if (running === trackedSend.precharged || trackedSend.gone) return undefined
    if (running) {
      if (trackedSend.peer !== this.#components.self || trackedSend.record === '') return undefined
      const now = this.#components.clock.monotonic()
      if (trackedSend.attempts === 1) {
        const refilledAt = Math.max(now, this.#prechargeRefilledAt) + PRECHARGE_INTERVAL_MS
        if (refilledAt - now > PRECHARGE_BURST * PRECHARGE_INTERVAL_MS) return undefined
        this.#prechargeRefilledAt = refilledAt
      }
    }
    trackedSend.precharged = running
    trackedSend.crashes += running ? 1 : -1
    return this.#ahead.note(trackedSend).ended
  }

  fail(trackedSend: TrackedSend, error: unknown): void {
    if (codeOf(error) === 'ERR_STOPPED') this.#owner.refused(trackedSend, error)
    else this.#owner.failed(trackedSend, error, undefined, false)
  }

  dispatch(trackedSend: TrackedSend, offered: Member | undefined): void {
    if (trackedSend.state !== 'in-flight') return
    const member = offered ?? this.#choose(trackedSend)
    if (member === undefined) {
      this.#unresolved(trackedSend)
      return
    }
    const { router, pointToPoint, order, self, foreign } = this.#components
    const { peer } = member.target.place
    if (trackedSend.template.delivery === 'exactly-once' && foreign.at(peer) !== undefined) {
      router.unanswered(member)
      this.#owner.failed(trackedSend, externalHostError(peer), undefined, true)
      return
    }
    const whenWritable = trackedSend.template.ordering === 'causal' && peer !== self ? order.whenWritable() : undefined
    const written = trackedSend.transmitted && trackedSend.writes > 0 ? this.#ahead.ended() : undefined
    const { paused } = pointToPoint
    const { flow } = trackedSend.template
    if (written === undefined && offered === undefined && paused.has(peer, flow)) {
      router.unanswered(member)
      paused.wait(flow, () => this.#resume(trackedSend))
      return
    }
    const wait = written ?? whenWritable
    if (wait !== undefined) {
      router.unanswered(member)
      void wait.then(() => (offered ? this.dispatch(trackedSend, offered) : this.#resume(trackedSend)))
      return
    }
    this.#owner.found(trackedSend)
    this.#sender.bind(trackedSend, member)
    this.#transmitWhenStored(trackedSend, peer)
  }

  /**
   * Obtains a total-order number. A failure on the first attempt is final, because the message was not yet accepted.
   */
  #place(trackedSend: TrackedSend): void {
    this.#components.places.take(trackedSend as TrackedSend & { draft: Draft }).then(
      () => this.#resume(trackedSend),
      (error: unknown) => {
        const first = trackedSend.attempts === 1 && !trackedSend.transmitted
        this.#owner.failed(trackedSend, error, undefined, first)
      }
    )
  }

  /** Prefers the node that may already have handled the message, because it can detect the duplicate. */
  #choose(trackedSend: TrackedSend): Member | undefined {
    const { template, claimedAt, member, transmitted } = trackedSend
    const { router, links } = this.#components
    const now = links.turn.monotonic
    const { name, attributes, flow } = template
    const open = constraintsFor(this.#components, flow, trackedSend.constraints, trackedSend.refusals)
    // The common case: a first attempt.
    if (!transmitted && member === undefined) return router.choose(name, attributes.type, now, open)
    const { pin, among } = trackedSend
    const constraints = among === undefined ? open : { ...open, coordinated: among }
    const choose = (narrowed: TrackedSend['constraints']) => router.choose(name, attributes.type, now, narrowed)
    if (pin !== undefined) return choose({ ...constraints, peer: pin })
    if (this.#mayBeRunning(trackedSend)) {
      const same = choose({ ...constraints, peer: claimedAt })
      if (same !== undefined) return same
    }
    return choose(member === undefined ? constraints : { ...constraints, avoid: member })
  }

  /** Whether the last worker may have the message although the sender has heard no outcome. */
  #mayBeRunning({ claim, transmitted, failure, refusals, template, attempts }: TrackedSend): boolean {
    const uncertain = claim !== undefined && transmitted && !(failure instanceof RemoteError) && refusals === undefined
    return uncertain && (template.durable || attempts <= 2)
  }

  /** Assigns a number if needed, and transmits once the required writes are on disk. */
  #transmitWhenStored(trackedSend: TrackedSend, peer: string): void {
    const { numbers } = this.#components
    if (trackedSend.template.numbered && trackedSend.claimedAt !== peer) {
      const unbound = !trackedSend.transmitted || trackedSend.claim === undefined
      numbers.abandon(trackedSend)
      trackedSend.claim = numbers.for(peer).take()
      trackedSend.claimedAt = peer
      if (unbound) trackedSend.coordinated = trackedSend.member!.coordinated ?? ''
    }
    const { claim, storedClaim, stored, record } = trackedSend
    const may = claim === undefined || numbers.for(peer).maySend(claim)
    // Check the reservation too, because a failed write may have left it unconfirmed.
    if (record !== '' && !(stored && storedClaim === claim && may)) this.#ahead.send(trackedSend)
    else if (may) this.transmit(trackedSend)
    else {
      const carry = (): void => this.transmit(trackedSend)
      // `carry` checks whether the reservation succeeded.
      numbers.secured(peer).then(carry, carry)
    }
  }

  stored({ trackedSend, claim, claimedAt }: PendingWrite): void {
    if (trackedSend.storedClaim !== claim) this.#components.numbers.forgetFormer(trackedSend)
    trackedSend.storedClaim = claim
    trackedSend.storedAt = claimedAt
    trackedSend.kept()
    // Free the payload. It is reloaded when the message is admitted.
    if (!trackedSend.admitted) trackedSend.draft = undefined
  }

  unstored({ trackedSend, waits }: PendingWrite, error: unknown): void {
    const receiptGiven = trackedSend.stored && !trackedSend.gone
    if (waits && !receiptGiven) this.#sender.left(trackedSend)
    // Another pending write will decide the outcome.
    if (trackedSend.gone || (!receiptGiven && trackedSend.writes > 0)) return
    if (receiptGiven) {
      this.#owner.settle(trackedSend, error, undefined, 'neutral')
      return
    }
    // A dead letter whose replay failed keeps its number.
    const { numbers, store, outboxStore } = this.#components
    if (trackedSend.replaces === undefined) numbers.release(trackedSend)
    else numbers.abandon(trackedSend)
    // Its body, if any, still belongs to the scheduled send or the dead letter.
    store()
      .write(outboxStore.removal({ record: trackedSend.record }))
      .catch(() => {})
    this.#owner.refused(trackedSend, error)
  }

  transmit(trackedSend: TrackedSend): void {
    const { peer, claim, template } = trackedSend
    if (trackedSend.state !== 'in-flight') {
      this.#sender.left(trackedSend)
      return
    }
    const { numbers } = this.#components
    try {
      if (claim !== undefined && !numbers.for(peer).maySend(claim)) throw reservationError()
      trackedSend.transmitted = true
      const sendable = trackedSend as TrackedSend & { draft: Draft }
      if (template.group !== undefined) this.#components.places.attachProgress(sendable.draft)
      if (!template.acknowledged) {
        this.#sender.transmitUnacknowledged(sendable, peer).then(
          () => this.#owner.settle(trackedSend, undefined, undefined),
          (error: unknown) => this.#owner.settle(trackedSend, error, undefined)
        )
      } else if (claim === undefined) {
        this.#sender.transmit(sendable, peer)
      } else {
        const place = numbers.transmit(peer, claim)
        this.#sender.transmit(sendable, peer, place)
      }
    } catch (error) {
      const full = (error as MeshError).code === 'ERR_QUEUE_FULL'
      this.#owner.settle(trackedSend, error, undefined, full ? 'neutral' : undefined)
    }
  }

  /**
   * No instance is available. A durable message waits for one. For others, an unknown name is final on the first
   * attempt and retried later.
   */
  #unresolved(trackedSend: TrackedSend): void {
    const { template, wanted } = trackedSend
    this.#components.resolver.find(
      template.name,
      template.attributes.type,
      wanted,
      () => this.#resume(trackedSend),
      (error: unknown) => {
        if (trackedSend.state !== 'in-flight') return
        if (template.durable) {
          this.#owner.missed(trackedSend, error)
          return
        }
        const first = trackedSend.member === undefined && trackedSend.attempts === 1
        if ((error as MeshError).code !== 'ERR_CIRCUIT_OPEN') this.#owner.failed(trackedSend, error, undefined, first)
        else {
          const { delay, uncounted } = afterCoolDown(this.#components, template.name, wanted)
          this.#owner.failed(trackedSend, error, delay, false, uncounted)
        }
      }
    )
  }

  /** Updates tracing and causal order after an attempt. */
  settled(trackedSend: TrackedSend, error: unknown): void {
    this.#sender.settled(trackedSend, error)
  }

  /** Withdraws the message from causal order. */
  forget(trackedSend: TrackedSend): void {
    this.#sender.forget(trackedSend)
  }

  /** Reports the outcome of an attempt to the router. */
  ended(trackedSend: TrackedSend, code: string | undefined, error: unknown, outcome: CallOutcome | undefined): void {
    this.#sender.ended(trackedSend, code, error, outcome)
  }
}

/** For total order. */
function isPlaced({ draft }: TrackedSend): boolean {
  return draft?.extra?.sequence !== undefined
}

function externalHostError(peer: string): MeshError {
  return new MeshError(
    'ERR_UNSUPPORTED',
    `Exactly-once delivery is not available for ${peer}, which is outside the mesh.`
  )
}

function reservationError(): MeshError {
  return new MeshError('ERR_STORAGE', 'Cannot store the sequence number reservation for the receiver.')
}
