/** The send path for tracked messages: those that are durable, deduplicated, keyed or have a caller-supplied id. */

import { MeshError } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import { TokenBucket } from '../../base/core/flow/token-bucket.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { SettledReceipt, StoredReceipt } from '../../messaging/outgoing/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import { noAgentError } from '../../routing/errors.ts'
import { codeOf, isConfirmedUnhandled, outcomeOfError } from '../core/failure-policy.ts'
import { SendScheduler } from '../core/send-scheduler.ts'
import { cancelled, hasCode } from '../failures.ts'
import { AttemptRunner, type AttemptRunnerOwner } from './attempts/attempt-runner.ts'
import type { IdempotentSends } from './idempotent-sends.ts'
import { budgetOwnerOf } from './ids/budget-owner.ts'
import { LocalOutbox, type LocalOutboxComponents, type OutboxListener } from './local-outbox.ts'
import { OutboxLoader } from './outbox/outbox-loader.ts'
import type { Attempt } from './sends/attempt.ts'
import { Collisions, collision } from './sends/collisions.ts'
import type { SequencerClient } from './sends/sequencer-client.ts'
import type { TrackedSend } from './sends/tracked-send.ts'

export interface DispatcherComponents extends LocalOutboxComponents {
  /** Deduplicates sends by caller-supplied id. */
  ids: Pick<IdempotentSends, 'register' | 'unregister'>
  totalOrder: SequencerClient
}

/**
 * The limits of the windows: about four times what keeps a link and a disk busy, in memory that a small machine can
 * spare.
 */
const WINDOW = { messages: 1_024, bytes: 64 * 2 ** 20 }
/** A stored payload stays in memory during a shorter delay, because reading it again would cost more. */
const UNLOAD_AFTER_MS = 100
/** The rate of first attempts on this node that are recorded before their start. Each costs a disk sync. */
const PRECHARGE_INTERVAL_MS = 250
const PRECHARGE_BURST = 8

/** Admits messages to `AttemptRunner` through `SendScheduler`, and keeps `LocalOutbox` in step with their attempts. */
export class Dispatcher implements AttemptRunnerOwner<TrackedSend>, OutboxListener {
  readonly runner: AttemptRunner<TrackedSend>
  /** The unsettled messages, by `budgetOwnerOf`. */
  readonly shares: Shares = new Shares()
  readonly #components: DispatcherComponents
  readonly #storage: LocalOutbox
  readonly #collisions: Collisions
  readonly #scheduler: SendScheduler<TrackedSend>
  readonly #loader: OutboxLoader
  readonly #precharges = new TokenBucket(PRECHARGE_BURST, 0)
  #idle: PromiseWithResolvers<void> | undefined
  /** Unsettled messages that are not durable. */
  #volatile = 0
  #pumping = false

  constructor(components: DispatcherComponents) {
    this.#components = components
    this.#scheduler = new SendScheduler(WINDOW, components.links.budget)
    this.runner = new AttemptRunner(components, this)
    this.#storage = new LocalOutbox(components, this)
    this.#collisions = new Collisions(components)
    this.#loader = new OutboxLoader(
      components.outboxStore,
      (send) => this.#route(send),
      (send, error) => this.runner.judge(send, hasCode(error, 'ERR_STORAGE') ? 'shed' : 'refused', error)
    )
  }

  /** Resolves once only durable messages remain, and none of them has an open attempt. */
  drained(): Promise<void> {
    if (this.#isDrained) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  /** The number of unsettled messages that no later process would resume. */
  get volatile(): number {
    if (this.#volatile === 0) return 0
    return this.runner.open.values().filter(({ template, copy }) => !template.durable && !copy.stored).length
  }

  get #isDrained(): boolean {
    return this.#volatile === 0 && this.runner.outbox.inFlight === 0
  }

  /** Stored messages resume at the next start. */
  stop(): void {
    this.#storage.stop()
    this.runner.stop()
  }

  /** Withdraws an agent's unsettled messages with this id. Resolves when their records are deleted. */
  async cancel(source: string, id: string): Promise<boolean> {
    const removals = this.runner.open.find(source, id).map((send) => {
      this.rejected(send, cancelled(id))
      this.runner.cancel(send)
      const { sent, transmitted, coordinated } = send.numbering
      return this.#storage.remove(send, sent || (transmitted && coordinated !== ''))
    })
    await Promise.all(removals)
    return removals.length > 0
  }

  /** Queues a message for delivery and returns its receipt. */
  sendReliably(send: TrackedSend): Promise<Receipt> {
    const { receipt } = send.result
    if (this.runner.stopped) {
      send.result.reject(stoppedError())
      return receipt
    }
    this.#take(send)
    this.#storage.add(send, this.#pump)
    if (send.admission === 'fresh' && !send.template.durable && !send.accepted) this.#checkHosted(send)
    return receipt
  }

  /** A message that has to wait for admission is accepted or refused now. */
  #checkHosted(send: TrackedSend): void {
    const { router, resolver } = this.#components
    const { name } = send.template
    send.accepted = router.has(name) || resolver.placed.has(name, send.constraints)
    if (!send.accepted && resolver.complete && !this.runner.awaitsReturn(send))
      this.runner.giveUp(send, noAgentError(name), undefined)
  }

  /** Queues stored messages. Their payloads are loaded on admission. */
  resume(sends: Iterable<TrackedSend>): void {
    for (const send of sends) this.#take(send)
    this.#pump()
  }

  #take(send: TrackedSend): void {
    if (!send.template.durable) this.#volatile++
    this.shares.add(budgetOwnerOf(send.template.attributes), 1)
    this.#components.ids.register(send)
    this.runner.add(send)
    this.#scheduler.add(send)
  }

  #leave(send: TrackedSend): void {
    if (!send.template.durable) this.#volatile--
    this.shares.add(budgetOwnerOf(send.template.attributes), -1)
    this.#components.ids.unregister(send)
    this.#scheduler.ended(send)
    this.#pump()
  }

  /** Starts every message that can be admitted. */
  readonly #pump = (): void => {
    if (this.#pumping || this.runner.stopped) return
    this.#pumping = true
    try {
      for (let send = this.#scheduler.next(); send !== undefined; send = this.#scheduler.next()) {
        if (!this.runner.begin(send)) continue
        if (send.draft === undefined || !this.#loader.idle) this.#loader.add(send)
        else this.#route(send)
      }
    } finally {
      this.#pumping = false
    }
    if (this.#idle === undefined || !this.#isDrained) return
    this.#idle.resolve()
    this.#idle = undefined
  }

  /** A message in total order first needs its number. If its first request fails, it is not accepted. */
  #route(send: TrackedSend): void {
    if (send.template.group === undefined || send.draft!.extra?.sequence !== undefined) {
      this.runner.route(send)
    } else this.#requestSequence(send)
  }

  #requestSequence(send: TrackedSend): void {
    this.#components.totalOrder.take({ template: send.template, draft: send.draft!, voids: send.voids }).then(
      () => this.runner.route(send),
      (error: unknown) => this.#sequenceFailed(send, error)
    )
  }

  #sequenceFailed(send: TrackedSend, error: unknown): void {
    const outcome = outcomeOfError(error)
    const isOutage = outcome === 'not-started' && this.#components.resolver.absent.isCutOff(send.template.name)
    const isNew = send.setbacks === undefined && !send.numbering.transmitted && !send.template.durable
    if (outcome === 'not-started' && this.runner.awaitsReturn(send)) this.runner.notFound(send, error)
    else if (isOutage || !isNew) this.runner.judge(send, outcome, error)
    else this.runner.judge(send, outcome === 'failed' ? 'refused' : 'invalid', error)
  }

  // ---- AttemptRunnerOwner ------------------------------------------------------------------------------------------

  ready(send: TrackedSend): void {
    this.#scheduler.resume(send)
    this.#pump()
  }

  blocked(send: TrackedSend): Promise<void> | undefined {
    return this.#storage.whenWritten(send)
  }

  followers(send: TrackedSend): number {
    return this.#scheduler.followers(send)
  }

  bound(attempt: Attempt<TrackedSend>): void {
    const { send, peer } = attempt
    if (!attempt.exclusive || this.#components.foreign.at(peer) === undefined) this.#storage.prepare(attempt)
    else if (this.runner.end(attempt, undefined, 'neutral')) this.runner.judge(send, 'invalid', externalHostError(peer))
  }

  suspended(send: TrackedSend, delay: number | undefined): void {
    if (send.copy.stored && send.draft !== undefined) {
      if (send.attempt !== undefined) void this.#storage.update(send)
      if (delay === undefined || delay > UNLOAD_AFTER_MS) send.draft = undefined
    }
    this.#scheduler.suspend(send)
    this.#pump()
  }

  progress(attempt: Attempt<TrackedSend>, running: boolean): Promise<unknown> | undefined {
    const { send } = attempt
    if (attempt.ended || send.gone) return undefined
    this.runner.progress(attempt)
    const recorded = this.#precharge(attempt, running)
    // The worker's slots now bound it, so a few long items cannot keep the rest from free workers.
    if (running) {
      this.#scheduler.suspend(send)
      this.#pump()
    }
    return recorded
  }

  /**
   * A handler on this node that ends the process leaves no sender to count the crash. So the crash of a durable message
   * is recorded before the handler starts, and taken back when it stops.
   */
  #precharge({ send, peer }: Attempt<TrackedSend>, running: boolean): Promise<void> | undefined {
    const { self, clock } = this.#components
    if (running === send.copy.precharged || send.gone) return undefined
    if (running && (peer !== self || !send.template.durable)) return undefined
    const isLimited = running && send.attempts === 1
    if (isLimited && !this.#precharges.take(1, clock.monotonic() / PRECHARGE_INTERVAL_MS, PRECHARGE_BURST))
      return undefined
    send.copy.precharged = running
    return this.#storage.update(send)
  }

  acknowledged(attempt: Attempt<TrackedSend>, duplicate: boolean): void {
    if (!duplicate) this.#delivered(attempt, attempt.send.template.acknowledged ? 'delivered' : 'sent')
    else this.#verifyDuplicate(attempt)
  }

  #verifyDuplicate(attempt: Attempt<TrackedSend>): void {
    this.#collisions.check(attempt, (error) => {
      if (error === undefined) this.#delivered(attempt, 'duplicate')
      else attempt.unverified(error)
    })
  }

  #delivered(attempt: Attempt<TrackedSend>, status: Receipt['status']): void {
    const { send, peer, way } = attempt
    const { totalOrder, sent, links } = this.#components
    if (send.template.group !== undefined && send.draft !== undefined) totalOrder.acknowledged(send.draft)
    if (!this.runner.acknowledged(attempt)) return
    this.#storage.delivered(send)
    this.#scheduler.acknowledged(send, links.iteration.monotonic, attempt.member.target.locality.rtt)
    this.#leave(send)
    send.result.resolve(new SettledReceipt(send.draft!, status, send.attempts, peer, sent, way))
  }

  failed(attempt: Attempt<TrackedSend>, error: unknown, delay: number | undefined): void {
    const { send } = attempt
    const collided = hasCode(error, 'ERR_FENCED')
    if (!this.runner.end(attempt, error, collided ? 'neutral' : undefined)) return
    void this.#precharge(attempt, false)
    if (collided && !this.runner.stopped) {
      this.runner.judge(send, this.#collisions.resolve(send) ? 'not-started' : 'refused', collision(attempt.peer))
      return
    }
    this.#reviewBinding(attempt, error)
    const isFinal = hasCode(error, 'ERR_VOIDED')
      ? !this.#replaceVoided(send)
      : send.overdue && codeOf(error) === 'ERR_TTL'
    if (isFinal) this.runner.judge(send, 'refused', error)
    else this.runner.failed(attempt, error, delay)
  }

  /** An exactly-once message is free to move once its worker has confirmed that no copy took effect or still can. */
  #reviewBinding({ send, run, loss }: Attempt<TrackedSend>, error: unknown): void {
    const { numbering } = send
    if (numbering.claim === undefined) return
    if (run !== 'unsent') numbering.unanswered = loss !== undefined
    const confirmed = run === 'unsent' || (loss === undefined && isConfirmedUnhandled(error))
    numbering.inDoubt ||= !confirmed
    if (send.boundTo === undefined || (numbering.inDoubt && !hasCode(error, 'ERR_INTERRUPTED'))) return
    this.#storage.unbind(send)
    // A returned message stays in its attempt, so nothing else would store this.
    if (send.copy.stored && hasCode(error, 'ERR_RETURNED')) void this.#storage.update(send)
  }

  /** Returns false if the message's total-order number cannot be replaced. */
  #replaceVoided(send: TrackedSend): boolean {
    send.voids++
    return this.#components.totalOrder.voided(send.draft!)
  }

  /** An accepted message becomes a dead letter, which is stored before the send rejects. */
  givenUp(send: TrackedSend, error: unknown, code: string | undefined): void {
    const { ids } = this.#components
    const { cause } = error as MeshError
    // A scheduled message whose name has had no host since it was due fails like a new call.
    const wasNeverSent = send.resent && send.attempt === undefined
    if (code === 'ERR_MAX_RETRIES' && wasNeverSent && hasCode(cause, 'ERR_NO_RESPONDERS')) {
      this.givenUp(send, cause, undefined)
      return
    }
    this.#leave(send)
    if (this.runner.stopped) send.result.reject(error)
    else if (code === undefined && !send.template.durable && !send.resent) {
      void this.#storage.remove(send, send.numbering.inDoubt)
      send.result.reject(error)
    } else {
      // Hold the id until the dead letter exists, so that a repeated send joins this outcome.
      ids.register(send)
      void this.#storage.deadLetter(send, code ?? codeOf(error), error).then((kept) => {
        ids.unregister(send)
        send.result.reject(kept ? error : stoppedError())
      })
    }
  }

  // ---- OutboxListener ----------------------------------------------------------------------------------------------

  stored(send: TrackedSend): void {
    const { result, draft, attempts, numbering } = send
    if (result.awaitsReceipt && draft !== undefined)
      result.stored(new StoredReceipt(draft, attempts, numbering.peer, this.#components.sent, result.settled))
    // Free the payload. It is loaded again when the message is admitted.
    if (send.state === 'ready') send.draft = undefined
  }

  transmit(attempt: Attempt<TrackedSend>, position: ProducerSequence | undefined): void {
    const { template, draft } = attempt.send
    if (template.group !== undefined) this.#components.totalOrder.attachProgress(draft!)
    this.runner.sender.transmit(attempt, position)
  }

  aborted(attempt: Attempt<TrackedSend>, error: unknown): void {
    if (this.runner.end(attempt, error, 'neutral')) this.runner.judge(attempt.send, 'shed', error)
  }

  rejected(send: TrackedSend, error: unknown): void {
    if (!this.runner.settle(send)) return
    this.#leave(send)
    send.result.reject(error)
  }
}

function externalHostError(peer: string): MeshError {
  return new MeshError(
    'ERR_UNSUPPORTED',
    `Exactly-once delivery is not available for ${peer}, which is outside the mesh.`
  )
}
