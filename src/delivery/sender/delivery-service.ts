/**
 * The entry point for sending: selects the path for each delivery guarantee and restores stored messages at start-up.
 */

import type { AttributeSet } from '../../../protocols/envelope/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Limits } from '../../base/limits.ts'
import type { OrderingGroups } from '../../consensus/total-order/types.ts'
import { Draft } from '../../messaging/message-builder.ts'
import { sourceOf } from '../../messaging/source.ts'
import { type Protect, storedTemplate, type Template } from '../../messaging/templates.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { Store } from '../../storage/types.ts'
import type { DeliveryEvent } from '../events.ts'
import { AtLeastOnce } from './at-least-once.ts'
import { AtMostOnce } from './at-most-once.ts'
import { DeadLetterStore } from './dead-letter-store.ts'
import { DeadLetterQueue } from './dead-letters.ts'
import { Dispatcher } from './dispatcher.ts'
import { IdempotentActions } from './idempotent-actions.ts'
import { contentOf, IdempotentSends } from './idempotent-sends.ts'
import type { LostItem } from './lost-item.ts'
import { OutboxStore } from './outbox-store.ts'
import { ProducerSequences } from './producer-sequences.ts'
import { Scheduler } from './scheduler.ts'
import type { SendingComponents, SendOverrides } from './send-policy.ts'
import { SentIds } from './sent-ids.ts'
import { SequencerClient } from './sequencer-client.ts'
import type { TrackedSend } from './tracked-send.ts'

export interface DeliveryServiceComponents extends SendingComponents {
  random: () => number
  limits: Limits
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

/** Maximum local at-most-once messages in flight: a default link queue's worth at 256 bytes each. */
const LOCAL_MESSAGES = 32_768

export class DeliveryService {
  readonly letters: DeadLetterQueue
  readonly scheduler: Scheduler
  readonly actions: IdempotentActions
  readonly #components: DeliveryServiceComponents
  readonly #atMostOnce: AtMostOnce
  readonly #atLeastOnce: AtLeastOnce
  readonly #dispatcher: Dispatcher
  readonly #numbers: ProducerSequences
  readonly #outboxStore: OutboxStore
  readonly #deadLetterStore: DeadLetterStore
  readonly #ids: SentIds
  readonly #names: IdempotentSends
  readonly #sequencer: SequencerClient

  constructor(components: DeliveryServiceComponents) {
    const { store, clock, emit, limits, feed } = components
    this.#components = components
    this.#numbers = new ProducerSequences(components)
    this.#outboxStore = new OutboxStore(store)
    this.#deadLetterStore = new DeadLetterStore(store, this.#numbers, limits.deadLetters)
    this.letters = new DeadLetterQueue({
      letterStore: this.#deadLetterStore,
      clock,
      store,
      emit,
      limits,
      feed,
      protect: components.protect,
      tracer: components.tracer,
      load: (record) => this.#outboxStore.load(record),
      restore: (template, draft, accepted) => this.#dispatcher.factory.restore(template, draft, accepted),
      sendReliably: (trackedSend) => this.#dispatcher.sendReliably(trackedSend),
      itemDraft: (item) => this.#itemDraft(item)
    })
    this.#atMostOnce = new AtMostOnce(components, limits.atMostOnceTimeout, LOCAL_MESSAGES)
    this.#atLeastOnce = new AtLeastOnce(components, components.random, (lost, code, error) =>
      this.letters.addMessage(lost, code, error)
    )
    this.#ids = new SentIds({ store, clock, emit, limits })
    this.actions = new IdempotentActions(this.#ids, components)
    this.#names = new IdempotentSends({
      ids: this.#ids,
      clock,
      sent: components.sent,
      sendReliably: (trackedSend) => this.#dispatcher.sendReliably(trackedSend),
      letter: (name) => this.letters.named(name),
      taken: (name) => this.letters.taken(name),
      content: (draft) => {
        components.messageBuilder.translate(draft)
        return contentOf(draft)
      },
      replay: (id) => this.letters.replay(id)
    })
    this.#sequencer = new SequencerClient(components.groups, components.nonce)
    this.#dispatcher = new Dispatcher({
      ...components,
      numbers: this.#numbers,
      outboxStore: this.#outboxStore,
      names: this.#names,
      places: this.#sequencer,
      deadLetter: (lost, code, error) => this.letters.addMessage(lost, code, error)
    })
    this.scheduler = new Scheduler({
      ...components,
      atMostOnce: this.#atMostOnce,
      dispatcher: this.#dispatcher,
      names: this.#names,
      places: this.#sequencer,
      letters: this.letters
    })
  }

  /** Restores stored state. Dead letters load before the outbox resumes, because they hold sequence numbers. */
  async load(): Promise<void> {
    await this.#numbers.load()
    await this.#deadLetterStore.load(this.#unreadable)
    await this.#ids.load(this.#unreadable)
    const templates = new Map<AttributeSet, Template>()
    const trackedSends: TrackedSend[] = []
    const { limits, protect } = this.#components
    const bodies = this.#deadLetterStore.bodies()
    for (const stored of await this.#outboxStore.recover(bodies, this.#unreadable)) {
      const { record, draft, body, accepted, attempts, uncounted, peer, number, content, coordinated } = stored
      const { attributes } = draft
      let template = templates.get(attributes)
      if (template === undefined)
        templates.set(attributes, (template = storedTemplate(attributes, true, limits, protect)))
      const trackedSend = this.#dispatcher.factory.restore(template, draft, accepted, number > 0)
      trackedSend.record = record
      trackedSend.body = body
      if (body !== undefined) bodies.add(body.key)
      if (trackedSend.name !== undefined) trackedSend.content = content
      trackedSend.attempts = attempts
      trackedSend.crashes = stored.crashes
      // The attempt that the restart interrupted does not count as a failure.
      trackedSend.uncounted = Math.min(attempts, uncounted + 1)
      if (peer !== undefined && number > 0) {
        trackedSend.claim = trackedSend.storedClaim = this.#numbers.for(peer).restore(number)
        trackedSend.claimedAt = trackedSend.storedAt = peer
        trackedSend.coordinated = coordinated
        trackedSend.transmitted = true
      }
      trackedSends.push(trackedSend)
    }
    this.#dispatcher.resume(trackedSends)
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
    const trackedSend = this.#dispatcher.compose(template, data, overrides)
    const named = trackedSend.name !== undefined
    const receipt = named ? this.#names.send(trackedSend) : this.#dispatcher.sendReliably(trackedSend)
    const { draft } = trackedSend
    const late = template.group === undefined ? undefined : () => unplaced(draft!)
    return withDeadline(receipt, this.#components.clock, overrides, late)
  }

  /** Obtains the total-order number of a `to: 'all'` send, in call order. */
  place(template: Template, id: string | undefined, key: string, timeout: number): Promise<number> {
    return this.#sequencer.forAll(template, id, key, timeout)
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

  /** Resumes messages that wait for an instance of the agent. */
  wake(agent: string): void {
    this.#dispatcher.wake(agent)
    this.#components.pointToPoint.paused.joined(agent)
  }

  /** The messages that wait for an instance. An agent may be listed more than once. */
  unreachable(): Iterable<[agent: string, messages: number]> {
    return this.#dispatcher.unreachable()
  }

  /** The numbers of unsettled messages and dead letters. */
  get waiting(): { outbox: number; deadLetters: number } {
    return {
      outbox: this.#atLeastOnce.outstanding + this.#dispatcher.outstanding,
      deadLetters: this.#deadLetterStore.size
    }
  }

  async drained(): Promise<void> {
    await this.scheduler.drain()
    await Promise.all([this.#atLeastOnce.drained(), this.#dispatcher.drained()])
  }

  /** Whether a handler is running a message that would be lost with this process. */
  get awaitsHandler(): boolean {
    return this.#atLeastOnce.awaitsHandler || this.#dispatcher.awaitsHandler
  }

  stop(): void {
    this.scheduler.stop()
    this.#dispatcher.stop()
    this.#atLeastOnce.stop()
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
  return new MeshError(
    'ERR_NO_QUORUM',
    `Timed out waiting for a sequence number from the consensus group "${attributes.guarantee?.group}".`
  )
}
