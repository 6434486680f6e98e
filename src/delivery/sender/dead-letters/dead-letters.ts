/** The dead-letter queue behind `node.deadLetters`. */

import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import type { Message, Payload } from '../../../../protocols/envelope/message/message.ts'
import { rootTrace } from '../../../../protocols/envelope/message/message-trace.ts'
import { isSampled } from '../../../../protocols/envelope/message/trace.ts'
import { type MeshError, meshErrorOf, toRemoteShape } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import { RETRY_BASE, RETRY_MAX } from '../../../base/core/retry.ts'
import { sleep } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import type { GuaranteeDefaults } from '../../../messaging/options/guarantee.ts'
import { type Protect, storedTemplate, type Template } from '../../../messaging/options/templates.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Receipt } from '../../../messaging/types.ts'
import type { Store } from '../../../storage/types.ts'
import type { Tracer } from '../../../telemetry/types.ts'
import type { Claim } from '../../core/sequence-allocator.ts'
import type { DeliveryEvent } from '../../events.ts'
import { attemptKey, restoreSequence } from '../outbox/outbox-store.ts'
import type { Numbering } from '../sends/numbering.ts'
import type { StoredCopy } from '../sends/stored-copy.ts'
import type { TrackedSend } from '../sends/tracked-send.ts'
import { type DeadLetterHeader, decodeDeadLetter, type LetterReader, type LetterRecord } from './dead-letter-record.ts'
import { type DeadLetterStore, deletionOf, noSuchLetter, type StoredDeadLetter } from './dead-letter-store.ts'
import type { LostItem } from './lost-item.ts'

/** How many letters a listing reads ahead. Their small records fit in the store's cache. */
const PREFETCH_LETTERS = 512

/** A message that was accepted for sending but failed permanently. */
export interface DeadLetter {
  /** The id to pass to `replay()` or `drop()`: the message id, with a suffix such as `#2` if that is taken. */
  readonly id: string
  /** The target agent, the agent of the failed pipeline stage or subscription, or the name of the queue group. */
  readonly agent: string
  readonly type: string
  readonly source: string
  readonly data: Payload
  readonly message: Message
  /**
   * The error code, such as `'ERR_MAX_RETRIES'`, `'ERR_TTL'`, `'ERR_TERMINATED'`, `'ERR_NO_HANDLER'`, `'ERR_POISON'`,
   * `'ERR_FENCED'`, `'ERR_COORDINATION_TIMEOUT'` or a stage's own code.
   */
  readonly code: string
  readonly reason: string
  readonly attempts: number
  /** When it failed, in ms since the Unix epoch. */
  readonly at: number
  /** Set if a pipeline stage with `onError: 'dead-letter'` failed. `data` is then the original input item. */
  readonly pipeline: { readonly id: string; readonly stage: string; readonly sequence: number } | undefined
  /** Set if a queue group gave up on a publication. */
  readonly queue?: { readonly name: string; readonly topic: string } | undefined
  /** Set if the handler of a subscription without `queue` gave up on a publication. */
  readonly subscription?:
    | { readonly name: string | undefined; readonly pattern: string; readonly topic: string }
    | undefined
}

/**
 * The messages that this node accepted but could not deliver. They survive restarts if the node has a `dataDir`. The
 * letters of durable messages, delayed messages and pipeline items are never evicted: at `limits.deadLetters`, new work
 * fails instead. The control plane keeps the dead letters of replicated publications, and they appear on every node that
 * may use their queue group.
 *
 * @example
 * for await (const letter of node.deadLetters.list({ agent: 'worker' })) {
 *   if (letter.code === 'ERR_MAX_RETRIES') await node.deadLetters.replay(letter.id)
 * }
 */
export interface DeadLetters {
  /**
   * Yields this node's dead letters and then the control plane's, each oldest first, optionally for one target agent or
   * with one id. If the control plane does not answer within 3 s, the list ends early: the node calls `onIncomplete`
   * and raises `dead-letters-incomplete`. Throws `ERR_STORAGE`.
   */
  list(options?: {
    agent?: string | undefined
    id?: string | undefined
    onIncomplete?: ((error: MeshError) => void) | undefined
  }): AsyncIterable<DeadLetter>
  /**
   * Sends a dead letter again, with a fresh retry budget and without its old `ttl`. It keeps any sequence number, so
   * the receiver can still detect a duplicate. The send is durable if the node has a `dataDir`.
   *
   * Resolves like `send()`. For a pipeline item, resolves with undefined once the pipeline has processed it. A
   * publication goes to its queue group or subscription only. The call then resolves with undefined once that has
   * processed it, or once the control plane has stored it again.
   * Rejects with `ERR_NO_SUCH_LETTER`, `ERR_STORAGE`, `ERR_NO_QUORUM` or any error of `send()`.
   */
  replay(id: string): Promise<Receipt | undefined>
  /** Deletes a dead letter. Rejects with `ERR_NO_SUCH_LETTER`, `ERR_STORAGE` or `ERR_NO_QUORUM`. */
  drop(id: string): Promise<void>
}

/** A failed message that is about to become a dead letter. */
export interface Undelivered {
  readonly template: Template
  /** Undefined if the payload is only on disk. */
  readonly draft: Draft | undefined
  readonly attempts: number
  readonly copy?: Pick<StoredCopy, 'key'> & Partial<Pick<StoredCopy, 'body' | 'replaces'>>
  readonly numbering?: Numbering
  /** The call that submitted it has resolved, and no replay has reported the failure. */
  readonly isUnreported?: boolean
  /** See `TrackedSend.pinsLetter`. */
  readonly pinsLetter?: boolean
}

export type LetterQuery = NonNullable<Parameters<DeadLetters['list']>[0]>

/** The dead letters that the topics group keeps. */
export interface ReplicatedLetters {
  /** All of them if this node leads the group, and otherwise none. */
  led(): Iterable<LetterRecord>
  /** Asks the leader. Yields nothing if the mesh has no such group. */
  list(query: LetterQuery, isPatient: boolean): AsyncIterable<LetterRecord>
  /** Replays or drops the letter with this number. Resolves with false if it is gone. */
  settle(letter: number, replay: boolean): Promise<boolean>
}

/** What the dead letters of publications need from publish-subscribe, which is a higher layer. */
export interface QueueGroupLetters {
  /** Resolves when a member has processed it. If it became a dead letter again, `details.reason` is `dead-lettered`. */
  replay(reader: LetterReader, message: WireMessage): Promise<void>
  readonly replicated: ReplicatedLetters
  /** Decrypts the data in place if this node has encrypted it. */
  reveal(message: WireMessage): void
}

export interface DeadLettersComponents {
  letterStore: DeadLetterStore
  clock: Clock
  store: () => Store
  emit: (event: DeliveryEvent) => void
  limits: GuaranteeDefaults
  tracer?: Pick<Tracer, 'failedUnsampled'> | undefined
  protect: Protect
  /** Loads a message from the outbox. */
  load: (record: string) => Promise<Draft>
  /** Builds the tracked send for a replay. */
  restore: (template: Template, draft: Draft, accepted: number) => TrackedSend
  sendReliably: (send: TrackedSend) => Promise<Receipt>
  /** Feeds a pipeline. */
  feed: (pipeline: string, item: unknown) => Promise<unknown>
  /** Encodes a pipeline item as a message. Throws `ERR_UNREPRESENTABLE`. */
  itemDraft: (item: LostItem) => Draft
}

export class DeadLetterQueue implements DeadLetters {
  readonly #components: DeadLettersComponents
  readonly #decoder = new StandaloneDecoder()
  /** Set while the node is assembled. */
  queueGroups: QueueGroupLetters | undefined

  constructor(components: DeadLettersComponents) {
    this.#components = components
  }

  /**
   * Atomically moves a message from the outbox to the dead letters, retrying a failing disk if the message is stored.
   * Never rejects; the `dead-letter` event reports whether it was kept. Resolves with false if the node stopped first,
   * in which case the next process retries the message.
   */
  async addMessage(lost: Undelivered, code: string, error: unknown): Promise<boolean> {
    const { template, attempts } = lost
    const record = lost.copy?.key ?? ''
    const letter = { agent: template.name, code, reason: reasonOf(error), attempts }
    for (let tries = 1; ; tries++) {
      try {
        await this.#keep(lost, letter)
        return true
      } catch (cause) {
        const refused = record !== '' && (cause as MeshError).code === 'ERR_STORAGE'
        const closed = refused && (cause as MeshError).details?.['reason'] === 'closed'
        if (!refused || closed) {
          this.#reportStoreFailure(letter, cause)
          return !closed
        }
        await sleep(this.#components.clock, Math.min(RETRY_MAX, RETRY_BASE * tries))
      }
    }
  }

  async #keep(lost: Undelivered, letter: Pick<DeadLetter, 'agent' | 'code' | 'reason' | 'attempts'>): Promise<void> {
    const { key: record = '', body, replaces = [] } = lost.copy ?? {}
    const { claim, coordinated = '' } = lost.numbering ?? {}
    const draft = lost.draft ?? (await this.#components.load(record))
    const others: Change[] = record === '' ? [] : [{ key: attemptKey(record), value: undefined }]
    const peer = claim === undefined ? '' : lost.numbering!.peer
    const kept = { peer, number: claim?.at ?? 0, ...(coordinated === '' ? {} : { coordinated }) }
    const pinned = lost.template.durable || lost.pinsLetter === true || draft.isResolvedEarly === true
    const head: Omit<DeadLetterHeader, 'at'> = { ...letter, ...kept, id: draft.idText, pinned }
    // A stored message stays where it is: copying an expired backlog would double it on disk.
    const key = body?.key ?? record
    if (this.#components.store().version(key) !== 0) head.body = [key, draft.extra?.sequence ?? 0]
    // The new letter becomes the only owner of the body.
    if (body !== undefined) others.push({ key: record, value: undefined }, ...replaces)
    await this.#add(head, draft, claim, others, lost.isUnreported || draft.isResolvedEarly)
  }

  /** Stores the failed item of a stage with `onError: 'dead-letter'`. Resolves with the reason if it cannot. */
  async addItem(item: LostItem, isUnreported: boolean): Promise<string | undefined> {
    const { agent, pipeline, stage, sequence, error, attempts } = item
    const code = toRemoteShape(error).code
    const letter = { agent, code, reason: reasonOf(error), attempts }
    try {
      const draft = this.#components.itemDraft(item)
      this.#components.letterStore.checkRoom(agent, draft.attributes)
      const head = { ...letter, id: `${pipeline}/${draft.idText}`, peer: '', number: 0, pinned: true }
      await this.#add({ ...head, pipeline: [pipeline, stage, sequence] }, draft, undefined, [], isUnreported)
      return undefined
    } catch (cause) {
      this.#reportStoreFailure(letter, cause)
      return reasonOf(cause)
    }
  }

  /** The program has read the dead letters of a pipeline, so they are no longer unreported. */
  itemsRead(pipeline: string): void {
    for (const entry of this.#components.letterStore.list(undefined))
      if (entry.id.startsWith(`${pipeline}/`)) Object.assign(entry, { isUnreported: false })
  }

  /** Stores a publication that a queue group or a subscription's handler gave up on. Never rejects. */
  async addPublication(reader: LetterReader, message: WireMessage, error: MeshError, attempts: number): Promise<void> {
    const letter = { ...reader, code: error.code, reason: error.message, attempts }
    try {
      const head = { ...letter, id: message.id, peer: '', number: 0, topic: message.routing!.topic }
      await this.#add(head, Draft.of(message.outgoing()), undefined, [], true)
    } catch (cause) {
      this.#reportStoreFailure(letter, cause)
    }
  }

  async #add(
    given: Omit<DeadLetterHeader, 'at'>,
    draft: Draft,
    claim: Claim | undefined,
    others: readonly Change[],
    isUnreported = false
  ): Promise<void> {
    const { letterStore, clock } = this.#components
    const { id, gone } = await letterStore.add({ ...given, at: clock.now() }, draft, claim, others, isUnreported)
    this.kept({ ...given, id }, draft, gone)
  }

  /** Reports a new dead letter, and those that it has evicted. */
  kept(given: Omit<DeadLetterHeader, 'at'>, draft: Draft, gone: readonly Pick<DeadLetter, 'id' | 'agent'>[]): void {
    const { emit } = this.#components
    const { id, agent, code, reason: message, attempts } = given
    for (const old of gone) emit({ kind: 'dead-letter-dropped', id: old.id, agent: old.agent, reason: 'full' })
    emit({ kind: 'dead-letter', id, agent, code, message, attempts, kept: true })
    this.#trace(given, draft)
  }

  /** A sampled message has a span already. */
  #trace({ agent: destination, code, attempts }: Omit<DeadLetterHeader, 'at'>, draft: Draft): void {
    const { idText: id, trace = rootTrace(id, draft.id === undefined) } = draft
    if (isSampled(trace)) return
    const { type } = draft.attributes
    const attributes = { 'messaging.message.id': id, 'cloudevents.event_type': type, 'phoenix.attempt': attempts }
    const operation = { name: 'send', type: 'send', destination, attributes } as const
    this.#components.tracer?.failedUnsampled(operation, trace, { code })
  }

  /** Reports a dead letter that could not be stored. Any outbox record remains. */
  #reportStoreFailure(
    { agent, code, attempts }: { agent: string; code: string; attempts: number },
    cause: unknown
  ): void {
    const message = `not kept: ${reasonOf(cause)}`
    this.#components.emit({ kind: 'dead-letter', id: '', agent, code, message, attempts, kept: false })
  }

  async *list({ agent, id, onIncomplete }: LetterQuery = {}): AsyncGenerator<DeadLetter> {
    const { letterStore, emit } = this.#components
    const found = id === undefined ? undefined : letterStore.find(id)
    if (id === undefined) yield* this.#read(letterStore.list(agent))
    else if (found !== undefined) return yield* this.#read((agent ?? found.agent) === found.agent ? [found] : [])
    try {
      for await (const record of this.queueGroups?.replicated.list({ agent, id }, false) ?? []) yield this.#open(record)
    } catch (cause) {
      const { code, message: reason } = toRemoteShape(cause)
      const message = `The list lacks dead letters that the control plane keeps. ${reason}`
      emit({ kind: 'dead-letters-incomplete', code, message })
      onIncomplete?.(meshErrorOf(code, message))
    }
  }

  /** The leader of the topics group reports that group's letters to observers as its own, so each is counted once. */
  led(): LetterRecord[] {
    return [...(this.queueGroups?.replicated.led() ?? [])]
  }

  /** Reads the newest `limit` dead letters of this node, and as many that it leads. `total` counts all that match. */
  newest(agent: string | undefined, limit: number): { total: number; letters: AsyncGenerator<DeadLetter> } {
    const entries = this.#components.letterStore.list(agent).reverse()
    const led = this.led().filter(({ head }) => (agent ?? head.agent) === head.agent)
    const letters = this.#read(entries.slice(0, limit), led.reverse().slice(0, limit))
    return { total: entries.length + led.length, letters }
  }

  /** Reads the dead letters of a message. The id of a pipeline item's dead letter ends with its message id. */
  ofMessage(messageId: string): AsyncGenerator<DeadLetter> {
    const suffix = `/${messageId}`
    const entries = this.#components.letterStore
      .list(undefined)
      .filter(({ id }) => id === messageId || id.endsWith(suffix))
    const led = this.led().filter(({ head }) => head.id === messageId)
    return this.#read(entries, led)
  }

  async *#read(entries: readonly StoredDeadLetter[], led: readonly LetterRecord[] = []): AsyncGenerator<DeadLetter> {
    const { letterStore } = this.#components
    for (const [i, entry] of entries.entries()) {
      if (i % PREFETCH_LETTERS === 0) await letterStore.prefetch(entries.slice(i, i + PREFETCH_LETTERS))
      const letter = await letterStore.read(entry)
      if (letter !== undefined) yield this.#letterOf(letter.head, letter.message)
    }
    for (const record of led) yield this.#open(record)
  }

  /** A replicated letter goes by its number if one of this node's own has its id. */
  #open({ head, bytes }: LetterRecord): DeadLetter {
    const id = this.#components.letterStore.find(head.id) === undefined ? head.id : `#${head.number}`
    return this.#letterOf({ ...head, id }, decodeDeadLetter(bytes, this.#decoder).message!)
  }

  #letterOf(head: DeadLetterHeader, message: WireMessage): DeadLetter {
    const { id, agent, code, reason, attempts, at, topic, subscription, pattern = '' } = head
    if (topic !== undefined) this.queueGroups!.reveal(message)
    const name = typeof subscription === 'string' ? subscription : undefined
    const reader =
      topic &&
      (subscription === undefined ? { queue: { name: agent, topic } } : { subscription: { name, pattern, topic } })
    const { type, source, data } = message
    const [pipeline, stage = '', sequence = 0] = head.pipeline ?? []
    const where = pipeline === undefined ? undefined : { id: pipeline, stage, sequence }
    return { id, agent, type, source, data, message, code, reason, attempts, at, pipeline: where, ...reader }
  }

  /** It names the letter by its number, so that a repeated call cannot hit a later letter with the same id. */
  async #settleReplicated(id: string, replay: boolean): Promise<undefined> {
    const replicated = typeof id === 'string' ? this.queueGroups?.replicated : undefined
    for await (const { head } of replicated?.list({ id }, true) ?? [])
      if (await replicated!.settle(head.number, replay)) return
    throw noSuchLetter(id)
  }

  async replay(id: string): Promise<Receipt | undefined> {
    const { letterStore } = this.#components
    if (letterStore.find(id) === undefined) return this.#settleReplicated(id, true)
    const entry = letterStore.take(id)
    try {
      const letter = await letterStore.read(entry)
      if (letter === undefined) throw new Error('Internal error: an indexed dead letter has no record.')
      const { head, message } = letter
      const { pipeline, topic } = head
      if (pipeline !== undefined) return await this.#feed(entry, () => this.#components.feed(pipeline[0], message.data))
      if (topic !== undefined) return await this.#feed(entry, () => this.queueGroups!.replay(head, message))
      const draft = Draft.of(message.outgoing())
      draft.extra = { ...draft.extra, deadline: undefined, replayed: true }
      if (head.body !== undefined) restoreSequence(draft, { sequence: head.body[1] })
      return await this.#resend(entry, draft, head)
    } catch (error) {
      if (this.#components.store().version(entry.record) !== 0) letterStore.putBack(entry)
      throw error
    } finally {
      letterStore.release(entry)
    }
  }

  async drop(id: string): Promise<void> {
    const { letterStore } = this.#components
    await (letterStore.find(id) === undefined ? this.#settleReplicated(id, false) : letterStore.drop(id))
  }

  async #resend(entry: StoredDeadLetter, draft: Draft, { attempts, code }: DeadLetterHeader): Promise<Receipt> {
    const { letterStore, clock, limits, store, restore, sendReliably, protect } = this.#components
    const template = storedTemplate(draft.attributes, store().durable, limits, protect)
    if (template.durable && !entry.isPinned) letterStore.checkRoom(entry.agent, draft.attributes)
    const send = restore(template, draft, clock.now())
    send.attempts = attempts
    send.resent = true
    send.pinsLetter = entry.isPinned
    if (entry.claim !== undefined) send.numbering.restore(entry.claim, entry.peer, entry.coordinated)
    send.numbering.ephemeral = code === 'ERR_WORKER_LOST'
    if (template.durable) {
      send.copy.replaces = [{ key: entry.record, value: undefined }]
      if (entry.body !== undefined) send.copy.body = { key: entry.body, keepsDeadline: false }
    } else await store().write(deletionOf(entry))
    const receipt = sendReliably(send)
    // The replay is in flight, so repeated sends can now join it.
    letterStore.release(entry)
    return receipt
  }

  /** If the item or publication fails again it has a new dead letter, so the old one is deleted. */
  async #feed({ record }: StoredDeadLetter, process: () => Promise<unknown>): Promise<undefined> {
    const forget = () => this.#components.store().write([{ key: record, value: undefined }])
    try {
      await process()
    } catch (error) {
      if ((error as MeshError).details?.['reason'] === 'dead-lettered') await forget()
      throw error
    }
    await forget()
  }
}

function reasonOf(error: unknown): string {
  return toRemoteShape(error).message
}
