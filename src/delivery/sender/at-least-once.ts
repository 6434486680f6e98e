/** The fast send path for at-least-once messages without durability, a key, an id or deduplication. */

import { withDeadline } from '../../base/deadline.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { SettledReceipt } from '../../messaging/outgoing/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import { cancelled } from '../failures.ts'
import { AttemptRunner, type AttemptRunnerOwner } from './attempts/attempt-runner.ts'
import type { Undelivered } from './dead-letters/dead-letters.ts'
import type { Attempt } from './sends/attempt.ts'
import { PendingSend } from './sends/pending-send.ts'
import type { SendingComponents, SendOverrides } from './sends/send-policy.ts'

/** Stores a dead letter. Resolves once it is stored or cannot be, with false if the node stopped first. */
export type DeadLetterSink = (lost: Undelivered, code: string, error: unknown) => Promise<boolean>

class PlainSend extends PendingSend {
  readonly receipt = Promise.withResolvers<Receipt>()

  get id(): string {
    return this.draft!.idText
  }
}

/** Keeps each message in memory until it is acknowledged or becomes a dead letter. */
export class AtLeastOnce implements AttemptRunnerOwner<PlainSend> {
  readonly runner: AttemptRunner<PlainSend>
  readonly #components: SendingComponents
  readonly #deadLetter: DeadLetterSink
  #idle: PromiseWithResolvers<void> | undefined

  constructor(components: SendingComponents, deadLetter: DeadLetterSink) {
    this.#components = components
    this.#deadLetter = deadLetter
    this.runner = new AttemptRunner(components, this)
  }

  /** Resolves once nothing is outstanding. */
  drained(): Promise<void> {
    if (this.runner.outbox.size === 0) return Promise.resolve()
    this.#idle ??= Promise.withResolvers()
    return this.#idle.promise
  }

  /** Resolves when the receiver's handler has returned. */
  sendReliably(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt> {
    const { messageBuilder, clock, links } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    // Encode now, because the caller may modify the data later.
    messageBuilder.encodeOwned(draft, data)
    const expires = overrides?.ttl === undefined ? Number.POSITIVE_INFINITY : links.iteration.monotonic + overrides.ttl
    const send = new PlainSend(template, draft, overrides?.constraints, expires)
    this.runner.add(send)
    this.ready(send)
    const late =
      overrides?.timeout === undefined ? undefined : this.runner.timedOut.bind(this.runner, send, overrides.timeout)
    return withDeadline(send.receipt.promise, clock, overrides, late)
  }

  /** Withdraws an agent's unsettled messages with this id. Returns whether there were any. */
  cancel(source: string, id: string): boolean {
    const found = this.runner.open.find(source, id)
    for (const send of found) {
      this.runner.giveUp(send, cancelled(id), undefined)
      this.runner.cancel(send)
    }
    return found.length > 0
  }

  ready(send: PlainSend): void {
    if (this.runner.begin(send)) this.runner.route(send)
  }

  bound(attempt: Attempt<PlainSend>): void {
    this.runner.sender.transmit(attempt)
  }

  progress(attempt: Attempt<PlainSend>): undefined {
    this.runner.progress(attempt)
  }

  acknowledged(attempt: Attempt<PlainSend>): void {
    if (!this.runner.acknowledged(attempt)) return
    const { send, peer, way } = attempt
    send.receipt.resolve(new SettledReceipt(send.draft!, 'delivered', send.attempts, peer, this.#components.sent, way))
    send.draft!.release()
    this.#notifyIdle()
  }

  failed(attempt: Attempt<PlainSend>, error: unknown, delay: number | undefined): void {
    if (this.runner.end(attempt, error)) this.runner.failed(attempt, error, delay)
  }

  /** A dead letter is stored before the send rejects. */
  givenUp({ template, draft, attempts, receipt }: PlainSend, error: unknown, code: string | undefined): void {
    if (code === undefined) receipt.reject(error)
    else void this.#deadLetter({ template, draft, attempts }, code, error).then(() => receipt.reject(error))
    this.#notifyIdle()
  }

  #notifyIdle(): void {
    if (this.#idle === undefined || this.runner.outbox.size > 0) return
    this.#idle.resolve()
    this.#idle = undefined
  }
}
