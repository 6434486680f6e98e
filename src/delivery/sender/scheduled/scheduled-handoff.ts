/** Passes scheduled messages to the normal send paths when they are due. */

import { readData } from '../../../../protocols/envelope/header/read-data.ts'
import { isoTime } from '../../../../protocols/envelope/message/iso-time.ts'
import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import type { Limits } from '../../../base/limits.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Receipt } from '../../../messaging/types.ts'
import type { Resolver } from '../../../routing/resolver.ts'
import { RetryingWriter } from '../../../storage/store/retrying-writer.ts'
import type { Store } from '../../../storage/types.ts'
import { codeOf } from '../../core/failure-policy.ts'
import type { SchedulerEvent } from '../../events.ts'
import type { AtMostOnce } from '../at-most-once.ts'
import type { DeadLetterQueue } from '../dead-letters/dead-letters.ts'
import type { Dispatcher } from '../dispatcher.ts'
import type { IdempotentSends } from '../idempotent-sends.ts'
import type { SequencerClient } from '../sends/sequencer-client.ts'
import type { TrackedSendFactory } from '../sends/tracked-send-factory.ts'
import { copyTargets, matchingMembers } from './copy-targets.ts'
import type { ScheduledSend } from './scheduled-send.ts'

export interface HandoffComponents {
  clock: Clock
  limits: Limits
  store: () => Store
  emit: (event: SchedulerEvent | { kind: 'record-unreadable'; record: string; code: string; message: string }) => void
  resolver: Pick<Resolver, 'recipients' | 'whenListed'>
  atMostOnce: Pick<AtMostOnce, 'post'>
  dispatcher: Pick<Dispatcher, 'sendReliably'>
  factory: Pick<TrackedSendFactory, 'restore'>
  ids: Pick<IdempotentSends, 'send' | 'checkRoom' | 'reserve'>
  totalOrder: Pick<SequencerClient, 'forAll'>
  letters: Pick<DeadLetterQueue, 'addMessage'>
}

export interface HandoffOwner {
  /** Takes a send out of the schedule. Returns false if it was already taken, for example by `cancel`. */
  claim(send: ScheduledSend): boolean
  /** Puts a claimed send back, to be tried again shortly. */
  postpone(send: ScheduledSend): void
  /** Puts a claimed send back in its old position, to be tried again when the disk may have recovered. */
  storageFailed(send: ScheduledSend, error: unknown): void
}

/** A message ready for a delivery path. */
interface Copy {
  readonly template: Template
  readonly draft: Draft
}

/** How long a due at-most-once message waits for a slow receiver. It has no caller that could try again. */
const BACKPRESSURE_TIMEOUT_MS = 60_000

/**
 * Passes due messages to the ordinary delivery paths. Their callers are gone, so every failure becomes a dead letter
 * or an event.
 *
 * The outbox adopts a durable message's record in one small write. Copies for `to: 'all'` take several writes, so they
 * carry an explicit id, which makes repeating the handoff after a crash idempotent.
 */
export class ScheduledHandoff {
  readonly #components: HandoffComponents
  readonly #owner: HandoffOwner
  readonly #removals: RetryingWriter
  /** The last at-most-once send to each agent. They are posted one by one, so that a burst obeys backpressure. */
  readonly #lastPost = new Map<string, Promise<void>>()

  constructor(components: HandoffComponents, owner: HandoffOwner) {
    this.#components = components
    this.#owner = owner
    this.#removals = new RetryingWriter(components.store, components.clock)
  }

  stop(): void {
    this.#removals.stop()
  }

  submit(send: ScheduledSend, draft: Draft): void {
    const { delivery, name } = send.template
    if (delivery !== 'at-most-once') {
      void this.#send(send, draft)
      return
    }
    const post: Promise<void> = Promise.resolve(this.#lastPost.get(name)).then(async () => {
      await this.#send(send, draft)
      if (this.#lastPost.get(name) === post) this.#lastPost.delete(name)
    })
    this.#lastPost.set(name, post)
  }

  /** Resolves when the at-most-once messages submitted so far have been sent or dropped. */
  async posted(): Promise<void> {
    await Promise.all(this.#lastPost.values())
  }

  /** Never rejects. */
  async #send(send: ScheduledSend, draft: Draft): Promise<void> {
    const { template } = send
    let copies: Copy[]
    try {
      this.#checkTtl(send, draft)
      copies = send.toAll ? await this.#copiesForAll(template, draft) : [{ template, draft }]
    } catch (error) {
      if (!this.#owner.claim(send)) return
      if (template.durable && codeOf(error) !== 'ERR_TTL') this.#owner.postpone(send)
      else {
        send.adopted = template.durable
        await this.#reportLoss({ template, draft }, error, send.record)
        await this.#finish(send, Promise.reject(error))
      }
      return
    }
    if (!this.#owner.claim(send)) return
    const receipts = copies.map((copy) =>
      template.delivery === 'at-most-once' ? this.#post(copy) : this.#sendReliably(send, copy)
    )
    const errors = (await Promise.allSettled(receipts)).flatMap((end) =>
      end.status === 'rejected' ? [end.reason] : []
    )
    const unstored = errors.find((error) => ['ERR_STORAGE', 'ERR_STOPPED'].includes(codeOf(error)))
    if (template.durable && unstored !== undefined) {
      send.adopted = false
      this.#owner.storageFailed(send, unstored)
    } else await this.#finish(send, outcomeOf(receipts))
  }

  /** Removes the record unless it was adopted, which it is not for copies and duplicates. */
  async #finish({ record, outcome, adopted }: ScheduledSend, result: Promise<Receipt>): Promise<void> {
    outcome.resolve(result)
    if (adopted || this.#components.store().version(record) === 0) return
    // If the node stops before a retry succeeds, the next start repeats the handoff and recognises the message's id.
    await this.#removals.write([{ key: record, value: undefined }]).catch(() => {})
  }

  #checkTtl({ template, due, toAll }: ScheduledSend, draft: Draft): void {
    const { clock, limits } = this.#components
    // The outbox applies `durableTtl` itself, but a send to all waits here until it has recipients.
    const deadline = draft.extra?.deadline ?? (template.durable && toAll ? due + limits.durableTtl : undefined)
    if (deadline === undefined || clock.now() < deadline) return
    throw new MeshError('ERR_TTL', `The scheduled message to "${template.name}" expired before it could be sent.`)
  }

  async #copiesForAll(template: Template, draft: Draft): Promise<Copy[]> {
    const { resolver, totalOrder } = this.#components
    const { name } = template
    await resolver.whenListed(template, {})
    const members = matchingMembers(resolver.recipients(name), template)
    const id = draft.idText
    let { extra } = draft
    if (template.group !== undefined) {
      const sequence = await totalOrder.forAll(template, id, extra?.key ?? '', template.timeout)
      extra = { ...extra, series: 'all', sequence }
    }
    const time = draft.time ?? isoTime(draft.ms)
    return copyTargets(members, template).map(({ peer, instance }) => {
      const routing = { ...template.attributes.routing, peer, ...(instance && { instance }) }
      const attributes = { ...template.attributes, routing }
      return {
        template: { ...template, attributes, peer, instance },
        draft: Draft.of({ ...draft, attributes, id, time, extra: extra && { ...extra } })
      }
    })
  }

  async #sendReliably(scheduled: ScheduledSend, copy: Copy): Promise<Receipt> {
    const { dispatcher, factory, ids, clock } = this.#components
    const { template, toAll, record } = scheduled
    const send = factory.restore(copy.template, copy.draft, Math.floor(clock.now()))
    // It was accepted earlier and must end delivered or as a dead letter.
    send.resent = send.accepted = send.pinsLetter = true
    if (template.durable && !toAll) send.copy.body = { key: record, keepsDeadline: true }
    try {
      return await (send.identity === undefined ? dispatcher.sendReliably(send) : ids.send(send))
    } catch (error) {
      if (codeOf(error) === 'ERR_ID_REUSED') await this.#reportLoss(copy, error)
      else if (codeOf(error) === 'ERR_STOPPED' && !template.durable) this.#reportDropped(template, error)
      throw error
    } finally {
      scheduled.adopted = send.copy.body !== undefined && send.copy.key !== ''
    }
  }

  async #post({ template, draft }: Copy): Promise<Receipt> {
    const { atMostOnce, clock } = this.#components
    const { key, deadline } = draft.extra ?? {}
    const urgent = template.lane === 'control' && template.ordering === 'none'
    try {
      return await atMostOnce.post(template, readData(draft.data, draft.code), {
        id: draft.idText,
        time: draft.time ?? isoTime(draft.ms),
        parent: draft.trace,
        extra: draft.extra,
        key,
        constraints: { key, peer: template.peer, instance: template.instance, urgent },
        ttl: deadline === undefined ? undefined : deadline - clock.now(),
        timeout: BACKPRESSURE_TIMEOUT_MS,
        signal: undefined
      })
    } catch (error) {
      this.#reportDropped(template, error)
      throw error
    }
  }

  /** Stores a dead letter, which adopts `record`. At-most-once messages get an event instead. */
  async #reportLoss({ template, draft }: Copy, error: unknown, record = ''): Promise<void> {
    if (template.delivery === 'at-most-once') return this.#reportDropped(template, error)
    const lost = { template, draft, attempts: 0, copy: { key: record }, isUnreported: true, pinsLetter: true }
    await this.#components.letters.addMessage(lost, codeOf(error), error)
  }

  #reportDropped(template: Template, error: unknown): void {
    const { code, message } = toRemoteShape(error)
    this.#components.emit({ kind: 'scheduled-dropped', agent: template.name, count: 1, code, message })
  }
}

/** Waits for every copy to settle, then gives the first failure or else the first receipt. */
async function outcomeOf(receipts: readonly Promise<Receipt>[]): Promise<Receipt> {
  const ends = receipts.map(async (receipt) => (await receipt).settled)
  await Promise.allSettled(ends)
  return (await Promise.all(ends))[0]!
}
