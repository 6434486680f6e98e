/**
 * The entry point for sending: selects the path for each delivery guarantee and restores stored messages at start-up.
 */

import { MeshError } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { OrderingGroups } from '../../consensus/total-order/types.ts'
import { type Protect, storedTemplate, type Template } from '../../messaging/options/templates.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { sourceOf } from '../../messaging/source.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { Store } from '../../storage/types.ts'
import type { DeliveryEvent, WaitReason } from '../events.ts'
import { noDataDirError } from '../failures.ts'
import { AtLeastOnce } from './at-least-once.ts'
import { AtMostOnce } from './at-most-once.ts'
import { DeadLetterStore, type RetireId } from './dead-letters/dead-letter-store.ts'
import { DeadLetterQueue } from './dead-letters/dead-letters.ts'
import type { LostItem } from './dead-letters/lost-item.ts'
import { Dispatcher } from './dispatcher.ts'
import { IdempotentSends } from './idempotent-sends.ts'
import { budgetOwnerOf } from './ids/budget-owner.ts'
import { checkExactlyOnceId } from './ids/exactly-once-ids.ts'
import { SentIds } from './ids/sent-ids.ts'
import { restoreSends } from './local-outbox.ts'
import { OutboxStore } from './outbox/outbox-store.ts'
import { Scheduler } from './scheduled/scheduler.ts'
import { IdempotentActions } from './sends/idempotent-actions.ts'
import type { PendingSend } from './sends/pending-send.ts'
import { ProducerSequences } from './sends/producer-sequences.ts'
import type { SendingComponents, SendOverrides } from './sends/send-policy.ts'
import { SequencerClient } from './sends/sequencer-client.ts'
import { TrackedSendFactory } from './sends/tracked-send-factory.ts'

export interface DeliveryServiceComponents extends SendingComponents {
  /** Valid once the node has started. */
  store: () => Store
  emit: (event: DeliveryEvent) => void
  /** The consensus groups that assign total order. */
  groups: OrderingGroups
  nonce: () => string
  protect: Protect
  /** Feeds a pipeline. */
  feed: (pipeline: string, item: unknown) => Promise<unknown>
}

export class DeliveryService {
  readonly letters: DeadLetterQueue
  readonly scheduler: Scheduler
  readonly actions: IdempotentActions
  readonly totalOrder: SequencerClient
  readonly #components: DeliveryServiceComponents
  readonly #atMostOnce: AtMostOnce
  readonly #atLeastOnce: AtLeastOnce
  readonly #dispatcher: Dispatcher
  readonly #factory: TrackedSendFactory
  readonly #numbers: ProducerSequences
  readonly #outboxStore: OutboxStore
  readonly #deadLetterStore: DeadLetterStore
  readonly #ids: SentIds
  readonly #idempotent: IdempotentSends

  constructor(components: DeliveryServiceComponents) {
    const { store, limits } = components
    this.#components = components
    this.#factory = new TrackedSendFactory(components)
    this.#numbers = new ProducerSequences(components)
    this.#outboxStore = new OutboxStore(store)
    const retireId: RetireId = (name, attributes) => this.#idempotent.retire(name, attributes)
    this.#deadLetterStore = new DeadLetterStore(store, this.#numbers, limits.deadLetters, retireId)
    this.letters = new DeadLetterQueue({
      ...components,
      letterStore: this.#deadLetterStore,
      load: (record) => this.#outboxStore.load(record),
      restore: (template, draft, accepted) => this.#factory.restore(template, draft, accepted),
      sendReliably: (send) => this.#dispatcher.sendReliably(send),
      itemDraft: (item) => this.#itemDraft(item)
    })
    this.#atMostOnce = new AtMostOnce(components)
    this.#atLeastOnce = new AtLeastOnce(components, (lost, code, error) => this.letters.addMessage(lost, code, error))
    this.#ids = new SentIds(components)
    this.actions = new IdempotentActions(this.#ids, components)
    this.#idempotent = new IdempotentSends({
      ...components,
      ids: this.#ids,
      letters: this.letters,
      letterStore: this.#deadLetterStore,
      sendReliably: (send) => this.#dispatcher.sendReliably(send)
    })
    this.totalOrder = new SequencerClient(components.groups, components.nonce)
    const tracking = { ...components, ids: this.#idempotent, totalOrder: this.totalOrder }
    this.#dispatcher = new Dispatcher({
      ...tracking,
      numbers: this.#numbers,
      outboxStore: this.#outboxStore,
      deadLetter: this.letters.addMessage.bind(this.letters),
      rememberId: (send) => this.#idempotent.remember(send),
      retireId
    })
    this.scheduler = new Scheduler({
      ...tracking,
      atMostOnce: this.#atMostOnce,
      dispatcher: this.#dispatcher,
      factory: this.#factory,
      letters: this.letters,
      letterStore: this.#deadLetterStore
    })
  }

  /** Restores stored state. Dead letters load before the outbox resumes, because they hold sequence numbers. */
  async load(): Promise<void> {
    await this.#numbers.load()
    await this.#deadLetterStore.load(this.#unreadable)
    await this.#ids.load(this.#unreadable)
    const { limits, protect } = this.#components
    const bodies = this.#deadLetterStore.bodies()
    const messages = await this.#outboxStore.recover(bodies, this.#unreadable)
    const sends = restoreSends(messages, this.#factory, this.#numbers, (set) =>
      storedTemplate(set, true, limits, protect)
    )
    for (const { copy } of sends) if (copy.body !== undefined) bodies.add(copy.body.key)
    this.#dispatcher.resume(sends)
    await this.scheduler.load(bodies)
  }

  /** Sends at most once. Resolves when the link has accepted the message and is writable. */
  post(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt> {
    return this.#atMostOnce.post(template, data, overrides)
  }

  /** Sends with retries. Resolves at the point that the template's guarantee defines. */
  sendReliably(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt> {
    const plain =
      template.plain && (overrides === undefined || (overrides.key === undefined && overrides.id === undefined))
    if (plain) return this.#atLeastOnce.sendReliably(template, data, overrides)
    this.#checkCapacity(template)
    checkExactlyOnceId(this.#components, template, overrides?.id)
    const send = this.#factory.compose(template, data, overrides)
    if (send.identity !== undefined) this.#idempotent.checkRoom(send.identity.id, template.attributes)
    const receipt = send.identity === undefined ? this.#dispatcher.sendReliably(send) : this.#idempotent.send(send)
    const { draft } = send
    const late = (): MeshError | undefined =>
      (template.group === undefined ? undefined : unplaced(draft!)) ??
      this.#dispatcher.runner.timedOut(send, overrides?.timeout)
    return withDeadline(receipt, this.#components.clock, overrides, late)
  }

  /** Throws `ERR_STOPPED`, `ERR_NO_DATA_DIR` or `ERR_QUEUE_FULL`. */
  #checkCapacity({ name, durable, attributes }: Template): void {
    const { store, limits } = this.#components
    const { stopped, outbox } = this.#dispatcher.runner
    if (stopped) throw stoppedError()
    if (durable && !store().durable) throw noDataDirError()
    if (durable) this.#deadLetterStore.checkRoom(name, attributes)
    if (this.#dispatcher.shares.fits(limits.outboxMessages, budgetOwnerOf(attributes))) return
    const summary = `The outbox is full with ${outbox.size} unsettled messages.`
    throw new MeshError('ERR_QUEUE_FULL', `${summary} Raise limits.outboxMessages.`)
  }

  /** Another node has been running on a copy of this node's data folder. */
  cloned(): void {
    this.#numbers.distrust()
  }

  /** Withdraws an agent's scheduled, queued or running sends with this id. Resolves with whether there were any. */
  async cancel(source: string, id: string): Promise<boolean> {
    const paths = [this.scheduler, this.#atLeastOnce, this.#dispatcher]
    return (await Promise.all(paths.map((path) => path.cancel(source, id)))).includes(true)
  }

  /** The numbers of items that wait at this sender. An agent may be listed more than once for a reason. */
  *waitingItems(): Iterable<[agent: string, items: number, reason: WaitReason]> {
    const { pools, router, stalls } = this.#components
    for (const [agent, items] of [...pools.backlogs(), ...router.backlogs()]) yield [agent, items, 'busy']
    yield* stalls.backlogs()
    for (const { runner } of [this.#atLeastOnce, this.#dispatcher]) {
      for (const [agent, items] of runner.outbox.delayed) yield [agent, items, 'delay']
    }
  }

  /** The messages that wait for a retry or can expire, in lists that each start with the earliest. */
  upcoming(): Iterable<PendingSend>[] {
    return [this.#atLeastOnce, this.#dispatcher].map(({ runner }) => runner.outbox.upcoming())
  }

  /** The numbers of unsettled messages and dead letters. */
  get waiting(): { outbox: number; deadLetters: number } {
    return {
      outbox: this.#atLeastOnce.runner.outbox.size + this.#dispatcher.runner.outbox.size,
      deadLetters: this.#deadLetterStore.size + this.letters.led().length
    }
  }

  async drained(): Promise<void> {
    await this.scheduler.drain()
    await Promise.all([this.#atLeastOnce.drained(), this.#dispatcher.drained(), this.#atMostOnce.drained()])
  }

  /** The accepted work that exists only in this process's memory, and that no caller has seen fail. */
  get abandoned(): { messages: number; delayedMessages: number; deadLetters: number } {
    return {
      messages: this.#atLeastOnce.runner.outbox.size + this.#dispatcher.volatile,
      delayedMessages: this.scheduler.volatile,
      deadLetters: this.#components.store().durable ? 0 : this.#deadLetterStore.unreported
    }
  }

  /** Whether a handler is running a message that would be lost with this process. */
  get awaitsHandler(): boolean {
    return this.#atLeastOnce.runner.awaitsHandler || this.#dispatcher.runner.awaitsHandler
  }

  stop(): void {
    this.scheduler.stop()
    this.#atMostOnce.stop()
    this.#dispatcher.stop()
    this.#atLeastOnce.runner.stop()
    this.#components.pointToPoint.paused.forgetAll()
  }

  readonly #unreadable = (record: string, error: unknown): void => {
    const { code, message } = error as { code?: string; message: string }
    this.#components.emit({ kind: 'record-unreadable', record, code: code ?? 'ERR_CORRUPT', message })
  }

  #itemDraft({ pipeline, stage, agent, item }: LostItem): Draft {
    const { messageBuilder, self } = this.#components
    const source = sourceOf(self, `pipeline/${pipeline}`)
    const routing = { pattern: 'pipeline', target: agent, pipeline } as const
    const draft = new Draft({ source, type: stage, routing, lineage: messageBuilder.lineage })
    messageBuilder.stamp(draft, draft.attributes)
    messageBuilder.encode(draft, item)
    return draft
  }
}

/** The error for a send that timed out before it had a total-order number. */
function unplaced({ extra, attributes }: Draft): MeshError | undefined {
  if (extra?.sequence !== undefined) return undefined
  const message = `Timed out waiting for a sequence number from the consensus group "${attributes.guarantee?.group}".`
  return new MeshError('ERR_NO_QUORUM', message)
}
