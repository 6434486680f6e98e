/** Holds sends with `delay` or `at` until they are due. */

import type { AttributeSet } from '../../../../protocols/envelope/header/attributes.ts'
import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import { Shares } from '../../../base/core/flow/fair-share.ts'
import { withDeadline } from '../../../base/deadline.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import { Wakeup } from '../../../base/wakeup.ts'
import { type Protect, storedTemplate, type Template } from '../../../messaging/options/templates.ts'
import { Draft, type MessageBuilder } from '../../../messaging/outgoing/message-builder.ts'
import { type ReceiptLog, StoredReceipt } from '../../../messaging/outgoing/receipt.ts'
import type { Receipt } from '../../../messaging/types.ts'
import { codeOf } from '../../core/failure-policy.ts'
import { type ClockReading, Timetable } from '../../core/timetable.ts'
import { cancelled, noDataDirError } from '../../failures.ts'
import type { DeadLetterStore } from '../dead-letters/dead-letter-store.ts'
import { budgetOwnerOf } from '../ids/budget-owner.ts'
import { isSameContent } from '../ids/digest.ts'
import { checkExactlyOnceId, type ExactlyOnceIdComponents } from '../ids/exactly-once-ids.ts'
import { decodeRecord, encodeRecord } from '../outbox/outbox-record.ts'
import { OpenSends } from '../sends/open-sends.ts'
import type { SendOverrides } from '../sends/send-policy.ts'
import { type HandoffComponents, type HandoffOwner, ScheduledHandoff } from './scheduled-handoff.ts'
import { parseRecordKey, SCHEDULED_PREFIX, type Schedule, ScheduledSend } from './scheduled-send.ts'

export interface SchedulerComponents extends HandoffComponents, Pick<ExactlyOnceIdComponents, 'self' | 'router'> {
  messageBuilder: MessageBuilder
  sent: ReceiptLog
  protect: Protect
  letterStore: Pick<DeadLetterStore, 'checkRoom'>
}

/** Due messages are released in batches, one per iteration, so that a burst neither blocks the loop nor fills memory. */
const BATCH_MESSAGES = 512
const BATCH_BYTES = 8 * 2 ** 20
const RETRY_MS = 1_000

/**
 * Holds delayed sends behind one timer and releases them in order of due time.
 *
 * Sending, cancelling and dropping a message each begin with `claim`, so only one of them happens.
 */
export class Scheduler implements HandoffOwner {
  readonly #components: SchedulerComponents
  readonly #handoff: ScheduledHandoff
  readonly #timetable = new Timetable<ScheduledSend>()
  readonly #pending = new OpenSends<ScheduledSend>()
  readonly #decoder = new StandaloneDecoder()
  readonly #wakeup: Wakeup
  readonly #shares = new Shares()
  #sequence = 0
  #releasing: Promise<void> | undefined
  /** Monotonic ms before which nothing is released, after a storage failure. */
  #pausedUntil = 0
  #state: 'running' | 'draining' | 'stopped' = 'running'

  constructor(components: SchedulerComponents) {
    this.#components = components
    this.#handoff = new ScheduledHandoff(components, this)
    const next = (): number =>
      this.#releasing !== undefined
        ? Number.POSITIVE_INFINITY
        : Math.max(this.#pausedUntil, this.#timetable.wakeAt(this.#now()))
    this.#wakeup = new Wakeup(components.clock, next, () => void this.#release())
  }

  get size(): number {
    return this.#shares.total
  }

  /** The number of pending sends that are neither stored nor at most once. */
  get volatile(): number {
    return this.#pending.values().filter(({ template }) => !template.durable && template.delivery !== 'at-most-once')
      .length
  }

  /** The pending sends, or those with this id, in lists that each start with the earliest. */
  upcoming(id: string | undefined): Iterable<ScheduledSend>[] {
    if (id === undefined) return this.#timetable.upcoming()
    return [this.#pending.find(undefined, id).toSorted((a, b) => a.due - b.due)]
  }

  /**
   * Restores the durable sends of an earlier run, except the records that the outbox or a dead letter has `adopted`.
   */
  async load(adopted: ReadonlySet<string>): Promise<void> {
    const { store, limits, protect, clock } = this.#components
    const templates = new Map<AttributeSet, Template>()
    const sends: ScheduledSend[] = []
    for await (const [record, value] of store().entries(SCHEDULED_PREFIX)) {
      const { sequence, toAll } = parseRecordKey(record)
      this.#sequence = Math.max(this.#sequence, sequence)
      if (adopted.has(record)) continue
      try {
        const { message, accepted: due } = decodeRecord(value, this.#decoder)
        const template = templates.get(message.attributes) ?? storedTemplate(message.attributes, true, limits, protect)
        templates.set(message.attributes, template)
        const send = new ScheduledSend(template, Draft.of(message.outgoing()), due, sequence, toAll)
        send.draft = undefined
        sends.push(send)
      } catch (error) {
        this.#reportUnreadable(record, error)
      }
    }
    // A node that has just started knows only some instances, so sends to all of them wait for it to rejoin.
    const rejoined = clock.now() + limits.failureTimeout
    for (const send of sends) {
      if (send.toAll) send.at = Math.max(send.at, rejoined)
      this.#hold(send)
    }
  }

  /** Resolves once the message is accepted: at once, or when it is on disk if it is durable. */
  schedule(template: Template, data: unknown, overrides: SendOverrides | undefined, when: Schedule): Promise<Receipt> {
    const { clock, messageBuilder, store, sent } = this.#components
    if (this.#state === 'stopped') throw stoppedError()
    if (template.durable && !store().durable) throw noDataDirError()
    checkExactlyOnceId(this.#components, template, overrides?.id)
    const now = this.#now()
    const due = Math.ceil('delay' in when ? now.wall + when.delay : Math.max(now.wall, when.at))
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    messageBuilder.encode(draft, data)
    // The copy is safe from later changes by the caller, and does not pin the encoder's shared buffer for days.
    draft.data = new Uint8Array(draft.data)
    if (overrides?.ttl !== undefined) draft.extra = { ...draft.extra, deadline: due + overrides.ttl }

    const created = new ScheduledSend(template, draft, due, ++this.#sequence, when.toAll)
    if ('delay' in when) {
      created.clock = 'monotonic'
      created.at = now.monotonic + when.delay
    }
    const { written, outcome } = this.#findOriginal(created) ?? this.#accept(created, draft)
    const status = template.durable ? 'stored' : 'scheduled'
    const receipt = (): Receipt => new StoredReceipt(draft, 0, '', sent, outcome.promise, status)
    return withDeadline(Promise.resolve(written).then(receipt), clock, overrides)
  }

  /** Withdraws the pending sends with this source and id. After `ERR_STORAGE` they are still scheduled. */
  async cancel(source: string, id: string): Promise<boolean> {
    const sends = this.#pending.find(source, id)
    for (const send of sends) this.claim(send)
    const removals = sends
      .filter((send) => send.template.durable)
      .map((send) => ({ key: send.record, value: undefined }))
    try {
      if (removals.length > 0) await this.#components.store().write(removals)
    } catch (error) {
      for (const send of sends) await Promise.resolve(send.written).then(() => this.#hold(send), send.outcome.reject)
      throw error
    }
    for (const send of sends) send.outcome.reject(cancelled(id))
    return sends.length > 0
  }

  /** Releases what is already due and waits for nothing else. From now on durable sends stay on disk. */
  async drain(): Promise<void> {
    if (this.#state === 'running') this.#state = 'draining'
    await this.#releasing
    await this.#release()
    await this.#handoff.posted()
  }

  /** Rejects every pending send with `ERR_STOPPED`, and reports those that are lost because they are not durable. */
  stop(): void {
    this.#state = 'stopped'
    this.#wakeup.stop()
    this.#handoff.stop()
    const error = stoppedError()
    const lost = new Map<string, number>()
    for (const send of this.#pending.values()) {
      this.claim(send)
      send.outcome.reject(error)
      const { durable, name } = send.template
      if (!durable) lost.set(name, (lost.get(name) ?? 0) + 1)
    }
    const message = 'The node stopped before these messages were sent. Only durable messages survive a restart.'
    for (const [agent, count] of lost) {
      this.#components.emit({ kind: 'scheduled-dropped', agent, count, code: 'ERR_STOPPED', message })
    }
  }

  claim(send: ScheduledSend): boolean {
    if (!send.pending) return false
    send.pending = false
    this.#count(send, -1)
    this.#timetable.remove(send)
    this.#pending.delete(send)
    return true
  }

  postpone(send: ScheduledSend): void {
    send.at = this.#now()[send.clock] + RETRY_MS
    this.#hold(send)
  }

  storageFailed(send: ScheduledSend, error: unknown): void {
    const now = this.#components.clock.monotonic()
    if (now >= this.#pausedUntil && this.#state === 'running') {
      const { code, message } = toRemoteShape(error)
      this.#components.emit({ kind: 'scheduled-stalled', code, message })
    }
    this.#pausedUntil = now + RETRY_MS
    this.#hold(send)
  }

  /** The pending send that this one repeats. Throws `ERR_ID_REUSED` if their content differs. */
  #findOriginal({ id, name, content, template, toAll }: ScheduledSend): ScheduledSend | undefined {
    if (name === undefined || template.delivery === 'at-most-once') return undefined
    const same = this.#pending.find(undefined, id).filter((other) => other.name === name && other.toAll === toAll)
    if (same.some((other) => !isSameContent(other.content!, content!))) {
      const message = `Another message to "${template.name}" is scheduled with the id "${id}". Cancel it first.`
      throw new MeshError('ERR_ID_REUSED', message, { details: { id, agent: template.name } })
    }
    // A send with a weaker guarantee cannot stand in for this one.
    return same.find(
      ({ template: other }) => other.delivery === template.delivery && (other.durable || !template.durable)
    )
  }

  #accept(send: ScheduledSend, draft: Draft): ScheduledSend {
    const { store, limits, letterStore, ids } = this.#components
    const { name, attributes, delivery } = send.template
    if (delivery !== 'at-most-once') letterStore.checkRoom(name, attributes)
    if (remembersId(send)) ids.checkRoom(send.name ?? '', attributes)
    if (!this.#shares.fits(limits.outboxMessages, budgetOwnerOf(attributes))) {
      throw new MeshError('ERR_QUEUE_FULL', `${this.size} messages are scheduled. Raise limits.outboxMessages.`)
    }
    if (send.template.durable) {
      const content = send.content?.encoded ?? ''
      const progress = {
        accepted: send.due,
        attempts: 0,
        uncounted: 0,
        peer: undefined,
        number: 0,
        content,
        coordinated: ''
      }
      send.written = store().write([{ key: send.record, value: encodeRecord(progress, draft) }], 'intake')
      send.written.then(
        () => {
          send.draft = undefined
        },
        () => this.claim(send)
      )
    }
    this.#hold(send)
    return send
  }

  #hold(send: ScheduledSend): void {
    if (this.#state === 'stopped') {
      send.outcome.reject(stoppedError())
      return
    }
    send.pending = true
    this.#count(send, 1)
    this.#pending.add(send)
    this.#timetable.add(send)
    this.#wakeup.arm()
  }

  #count(send: ScheduledSend, count: 1 | -1): void {
    const { attributes } = send.template
    this.#shares.add(budgetOwnerOf(attributes), count)
    if (remembersId(send)) this.#components.ids.reserve(attributes, count)
  }

  #release(): Promise<void> {
    this.#releasing ??= this.#releaseDue().finally(() => {
      this.#releasing = undefined
      this.#wakeup.arm()
    })
    return this.#releasing
  }

  async #releaseDue(): Promise<void> {
    const { clock, store } = this.#components
    for (const batch of batchesOf(this.#timetable.takeDue(this.#now()))) {
      const sends = batch.filter((send) => this.#mayRelease(send))
      if (sends.length === 0) continue
      const drafts = await Promise.all(sends.map((send) => this.#draftOf(send)))
      for (const [i, send] of sends.entries()) {
        const draft = drafts[i]
        if (draft !== undefined && this.#mayRelease(send)) this.#handoff.submit(send, draft)
      }
      // A failed write is handled by the send that it belongs to.
      if (sends.some((send) => send.template.durable)) await Promise.allSettled([store().sync()])
      await new Promise<void>((resolve) => clock.endOfIteration(resolve))
    }
  }

  /** After a storage failure, puts a durable send back so that it does not overtake the one that failed. */
  #mayRelease(send: ScheduledSend): boolean {
    if (!send.pending || !send.template.durable) return send.pending
    if (this.#state !== 'running') return false
    if (this.#components.clock.monotonic() >= this.#pausedUntil) return true
    this.#timetable.add(send)
    return false
  }

  async #draftOf(send: ScheduledSend): Promise<Draft | undefined> {
    try {
      await send.written
      return send.draft ?? (await this.#read(send.record))
    } catch (error) {
      if (!this.claim(send)) return undefined
      if (codeOf(error) === 'ERR_STORAGE') this.storageFailed(send, error)
      else {
        this.#reportUnreadable(send.record, error)
        send.outcome.reject(error)
      }
      return undefined
    }
  }

  async #read(record: string): Promise<Draft> {
    const bytes = await this.#components.store().get(record)
    if (bytes === undefined) throw new MeshError('ERR_CORRUPT', `The record ${record} is missing.`)
    return Draft.of(decodeRecord(bytes, this.#decoder).message.outgoing())
  }

  #reportUnreadable(record: string, error: unknown): void {
    const { code, message } = toRemoteShape(error)
    this.#components.emit({ kind: 'record-unreadable', record, code, message })
  }

  #now(): ClockReading {
    const { clock } = this.#components
    return { wall: clock.now(), monotonic: clock.monotonic() }
  }
}

/** Copies for `to: 'all'` get an id even if the caller has supplied none. */
function remembersId({ template, name, toAll }: ScheduledSend): boolean {
  return template.delivery !== 'at-most-once' && (name !== undefined || toAll)
}

function* batchesOf(sends: readonly ScheduledSend[]): Generator<ScheduledSend[]> {
  let batch: ScheduledSend[] = []
  let bytes = 0
  for (const send of sends) {
    batch.push(send)
    bytes += send.bytes
    if (batch.length < BATCH_MESSAGES && bytes < BATCH_BYTES) continue
    yield batch
    batch = []
    bytes = 0
  }
  yield batch
}
