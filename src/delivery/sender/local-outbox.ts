/** Keeps the outbox in this node's own store. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Change } from '../../base/core/change.ts'
import { handled } from '../../base/deadline.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { Store } from '../../storage/types.ts'
import { Charges } from '../core/failure-policy.ts'
import type { DeadLetterSink } from './at-least-once.ts'
import type { RetireId } from './dead-letters/dead-letter-store.ts'
import { DeleteBatcher } from './outbox/delete-batcher.ts'
import type { OutboxStore, RecoveredMessage } from './outbox/outbox-store.ts'
import { type PendingWrite, WriteAhead, type WriteAheadOwner } from './outbox/write-ahead.ts'
import type { Attempt } from './sends/attempt.ts'
import { Setbacks } from './sends/pending-send.ts'
import type { ProducerSequences } from './sends/producer-sequences.ts'
import type { SendingComponents } from './sends/send-policy.ts'
import type { TrackedSend } from './sends/tracked-send.ts'
import type { TrackedSendFactory } from './sends/tracked-send-factory.ts'

export interface LocalOutboxComponents extends SendingComponents {
  store: () => Store
  numbers: ProducerSequences
  outboxStore: OutboxStore
  deadLetter: DeadLetterSink
  /** Returns the writes that remember a delivered message with a caller-supplied id. */
  rememberId: (send: TrackedSend) => Change[]
  retireId: RetireId
}

export interface OutboxListener {
  stored(send: TrackedSend): void
  transmit(attempt: Attempt<TrackedSend>, position: ProducerSequence | undefined): void
  /** The attempt was not transmitted, because a write failed or the message has ended. */
  aborted(attempt: Attempt<TrackedSend>, error: unknown): void
  /** The first write failed, so the message is not accepted. */
  rejected(send: TrackedSend, error: unknown): void
}

/**
 * Keeps the records and the sequence numbers of tracked messages. A durable message is sent after both are stored, or
 * alongside its first write (`WriteAhead`).
 *
 * Invariants:
 * - An accepted durable message stays stored until `remove` or `deadLetter`. Each of those is one atomic change.
 * - No number is transmitted that a later process could give to another message.
 */
export class LocalOutbox implements WriteAheadOwner {
  readonly #components: LocalOutboxComponents
  readonly #listener: OutboxListener
  readonly #ahead: WriteAhead
  readonly #removals: DeleteBatcher

  constructor(components: LocalOutboxComponents, listener: OutboxListener) {
    this.#components = components
    this.#listener = listener
    this.#ahead = new WriteAhead(components, this)
    this.#removals = new DeleteBatcher(components.store, components.clock)
  }

  /** Registers a new message and calls `start`, whose attempt may then share the message's first write. */
  add(send: TrackedSend, start: () => void): void {
    const { copy, template, identity } = send
    const { store, outboxStore } = this.#components
    // After a crash, a repeat of an exactly-once id must find the sequence number that its receiver has seen.
    const isStored =
      template.durable || (identity !== undefined && template.delivery === 'exactly-once' && store().durable)
    if (isStored) copy.key = outboxStore.key()
    start()
    if (isStored && !copy.submitted && !send.gone) this.#ahead.write(send)
  }

  /** Stores the attempt counts and the number. The draft must be in memory. Never rejects. */
  update(send: TrackedSend): Promise<void> {
    return this.#ahead.update(send)
  }

  /** Resolves when the message may have another attempt. Undefined if it may now. */
  whenWritten({ numbering, copy }: TrackedSend): Promise<void> | undefined {
    if (copy.deferred) this.#ahead.flush()
    return numbering.transmitted && copy.writes > 0 ? this.#ahead.ended() : undefined
  }

  /** Numbers the attempt, and tells the listener to transmit it as soon as that is safe. */
  prepare(attempt: Attempt<TrackedSend>): void {
    const { numbers } = this.#components
    const { send, member, peer } = attempt
    const { numbering, copy } = send
    if (copy.deferred) this.#ahead.flush()
    if (send.template.numbered && numbering.peer !== peer) {
      if (!numbering.transmitted || numbering.claim === undefined) numbering.coordinated = member.coordinated ?? ''
      numbers.abandon(numbering)
      numbering.assign(numbers.for(peer).take(), peer)
    }
    numbering.ephemeral = member.target.locality.ephemeral === true
    const { claim, storedClaim } = numbering
    const may = claim === undefined || numbers.for(peer).maySend(claim)
    // A returned message that goes to the same worker needs no write, but an earlier one from another worker does.
    const wouldOvertake = send.template.ordering === 'causal' && this.#ahead.isHoldingBack
    // Check the reservation too, because a failed write may have left it unconfirmed.
    if (copy.key !== '' && (wouldOvertake || !(copy.stored && storedClaim === claim && may))) this.#ahead.send(attempt)
    else if (may) this.transmit(attempt)
    else {
      const transmit = this.transmit.bind(this, attempt)
      // `transmit` checks whether the reservation succeeded.
      numbers.secured(peer).then(transmit, transmit)
    }
  }

  transmit(attempt: Attempt<TrackedSend>): void {
    const { numbers } = this.#components
    const { send, peer } = attempt
    const { claim } = send.numbering
    if (attempt.ended || send.gone || (claim !== undefined && !numbers.for(peer).maySend(claim))) {
      this.#listener.aborted(attempt, reservationError())
      return
    }
    send.numbering.transmitted = true
    this.#listener.transmit(attempt, claim && numbers.transmit(peer, claim))
  }

  stored({ send, claim, peer }: PendingWrite): void {
    const { numbering } = send
    if (numbering.storedClaim !== claim) this.#components.numbers.forgetFormer(numbering)
    numbering.storedClaim = claim
    numbering.storedPeer = peer
    send.copy.stored = true
    this.#listener.stored(send)
  }

  unstored({ send, waiting }: PendingWrite, error: unknown): void {
    const { numbers, store, outboxStore } = this.#components
    const { copy, numbering } = send
    // Another pending write would decide the outcome.
    if (!send.gone && !copy.stored && copy.writes === 0) {
      // A dead letter whose replay failed keeps its number.
      if (copy.replaces === undefined) numbers.release(numbering)
      else numbers.abandon(numbering)
      // Its body, if any, still belongs to the scheduled send or the dead letter.
      void handled(store().write(outboxStore.removal(copy.key)))
      this.#listener.rejected(send, error)
    }
    if (waiting !== undefined) this.#listener.aborted(waiting, error)
  }

  /** Gives up the number of a message that was certainly not handled, so that any worker may take it. */
  unbind({ numbering }: TrackedSend): void {
    this.#components.numbers.abandon(numbering)
    numbering.assign(undefined, '')
  }

  /** Deletes a delivered message and remembers its id. The write may wait for others. */
  delivered(send: TrackedSend): void {
    const { numbers, store, rememberId } = this.#components
    const hasRecord = send.copy.key !== '' && !send.copy.deferred
    send.copy.deferred = false
    numbers.verify(send.numbering)
    numbers.release(send.numbering)
    const idChanges = send.identity === undefined ? undefined : rememberId(send)
    // Without an outbox record, a lost id would not be restored by a resend, so write it now.
    if (hasRecord) this.#removals.add(send.copy, idChanges)
    else if (idChanges !== undefined && idChanges.length > 0) void handled(store().write(idChanges))
  }

  /** Deletes a message that was cancelled or never accepted. Rejects with `ERR_STORAGE`. */
  async remove({ copy, numbering, identity, template }: TrackedSend, mayHaveRun: boolean): Promise<void> {
    const { numbers, store, outboxStore, retireId } = this.#components
    const idChanges = mayHaveRun ? retireId(identity?.id, template.attributes) : []
    numbers.release(numbering)
    const changes = copy.key === '' ? idChanges : [...outboxStore.removal(copy.key, copy.body), ...idChanges]
    if (changes.length === 0) return
    try {
      await store().write(changes)
    } catch (error) {
      // The send has ended, so the next start must not find its record.
      if (copy.key !== '') this.#removals.add(copy, idChanges)
      throw error
    }
  }

  /** Turns the message into a dead letter. Resolves with false if the node stopped first. */
  async deadLetter(send: TrackedSend, code: string, error: unknown): Promise<boolean> {
    const { template, draft, attempts, copy, numbering, pinsLetter } = send
    // The caller of a replay knows of the letter.
    const isUnreported = send.resent && draft?.extra?.replayed !== true
    const lost = { template, draft, attempts, copy, numbering, isUnreported, pinsLetter }
    if (copy.deferred) this.#ahead.flush()
    const kept = await this.#components.deadLetter(lost, code, error)
    if (kept && numbering.storedClaim !== numbering.claim) this.#components.numbers.forgetFormer(numbering)
    return kept
  }

  stop(): void {
    this.#ahead.stop()
    this.#removals.stop()
  }
}

/** Rebuilds the sends of an earlier process, without their payloads. */
export function restoreSends(
  messages: Iterable<RecoveredMessage>,
  factory: TrackedSendFactory,
  numbers: ProducerSequences,
  templateOf: (attributes: AttributeSet) => Template
): TrackedSend[] {
  const templates = new Map<AttributeSet, Template>()
  return Array.from(messages, (stored) => {
    const { draft, attempts, uncounted, crashes, peer, number } = stored
    const template = templates.get(draft.attributes) ?? templateOf(draft.attributes)
    templates.set(draft.attributes, template)
    const send = factory.restore(template, draft, stored.accepted, number > 0)
    send.draft = undefined
    send.copy.key = stored.record
    send.copy.body = stored.body
    send.copy.stored = send.copy.submitted = send.copy.mayHaveAttemptState = true
    // The stored data may have been re-encoded for its receiver.
    send.identity &&= { id: send.identity.id, content: { ...send.identity.content, encoded: stored.content } }
    send.attempts = attempts
    // The attempt that the restart interrupted does not count as a failure.
    const retries = Math.max(0, attempts - uncounted - 1)
    if (retries + crashes > 0) send.setbacks = new Setbacks(new Charges(retries, crashes))
    if (peer !== undefined && number > 0)
      send.numbering.restore(numbers.for(peer).restore(number), peer, stored.coordinated)
    return send
  })
}

function reservationError(): MeshError {
  return new MeshError('ERR_STORAGE', 'Cannot store the sequence number reservation for the receiver.')
}
