/** Makes sends with a caller-supplied id idempotent. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { type ReceiptLog, SettledReceipt, StoredReceipt } from '../../messaging/outgoing/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { DeadLetterStore, StoredDeadLetter } from './dead-letters/dead-letter-store.ts'
import type { DeadLetters } from './dead-letters/dead-letters.ts'
import { idOwnerOf } from './ids/budget-owner.ts'
import { type ContentDigests, contentDigestsOf, isSameContent } from './ids/digest.ts'
import type { SentIds } from './ids/sent-ids.ts'
import { UNKNOWN_OUTCOME } from './ids/sent-record.ts'
import type { TrackedSend } from './sends/tracked-send.ts'

export interface IdempotentSendsComponents {
  ids: SentIds
  clock: Clock
  sent: ReceiptLog
  /** Sends a new message. */
  sendReliably: (send: TrackedSend) => Promise<Receipt>
  letters: Pick<DeadLetters, 'replay'>
  letterStore: DeadLetterStore
}

/**
 * The same id, sender and target identify the same message. A repeat joins the original if that is in flight, resolves
 * as a duplicate if it was delivered, and replays it if it is a dead letter. It is refused if the original was exactly once, may
 * have committed, and has been cancelled or dropped.
 */
export class IdempotentSends {
  readonly #components: IdempotentSendsComponents
  /** Unsettled sends by id digest, including those still being looked up, so that repeats join them. */
  readonly #inFlight = new Map<string, TrackedSend>()

  constructor(components: IdempotentSendsComponents) {
    this.#components = components
  }

  /** Throws `ERR_LIMIT` if the id with this digest is new and cannot be remembered. Call before a message is accepted. */
  checkRoom(id: string, attributes: AttributeSet): void {
    const { ids, letterStore } = this.#components
    if (this.#inFlight.has(id) || letterStore.named(id) !== undefined || letterStore.taken(id) !== undefined) return
    ids.checkRoom(id, idOwnerOf(attributes))
  }

  /** See `SentIds.reserve`. */
  reserve(attributes: AttributeSet, count: 1 | -1): void {
    this.#components.ids.reserve(idOwnerOf(attributes), count)
  }

  /** Rejects with `ERR_ID_REUSED`, `ERR_STORAGE` or any send error. */
  send(send: TrackedSend): Promise<Receipt> {
    const { ids, letterStore, sendReliably } = this.#components
    const { id } = send.identity!
    const first = this.#inFlight.get(id)
    if (first !== undefined) return this.#join(first, send)
    const taken = letterStore.taken(id)
    if (taken !== undefined) return taken.then(() => this.send(send))
    const { receipt } = send.result
    this.register(send)
    const known = ids.find(id)
    if (known === undefined && letterStore.named(id) === undefined) return sendReliably(send)
    this.#resolve(send, known, known === undefined ? letterStore.named(id) : undefined).catch((error: unknown) => {
      this.unregister(send)
      send.result.reject(error)
    })
    return receipt
  }

  async #resolve(
    send: TrackedSend,
    known: ReturnType<SentIds['find']>,
    letter: StoredDeadLetter | undefined
  ): Promise<void> {
    const { sent, letterStore, sendReliably } = this.#components
    const record = await known
    if (record !== undefined) {
      this.unregister(send)
      assertSame(send, record.content)
      send.result.resolve(new SettledReceipt(send.draft!, 'duplicate', record.attempts, record.peer, sent, undefined))
      return
    }
    const entry = letter ?? letterStore.named(send.identity!.id)
    if (entry === undefined) {
      await sendReliably(send).catch(() => {})
      return
    }
    const dead = await letterStore.read(entry)
    this.unregister(send)
    if (dead !== undefined) assertSame(send, contentDigestsOf(Draft.of(dead.message.outgoing())))
    send.result.follow((dead && (await this.#replay(entry.id))) ?? (await this.send(send)))
  }

  /** Returns undefined if another caller took the letter first. */
  async #replay(letter: string): Promise<Receipt | undefined> {
    try {
      return await this.#components.letters.replay(letter)
    } catch (error) {
      if ((error as MeshError).code !== 'ERR_NO_SUCH_LETTER') throw error
      return undefined
    }
  }

  #join(first: TrackedSend, second: TrackedSend): Promise<Receipt> {
    const { identity, result, copy, attempts, numbering } = first
    assertSame(second, identity!.content)
    // A non-durable send expects the final outcome, not a 'stored' receipt.
    if (!second.template.durable) return result.settled
    if (!copy.stored) return result.receipt
    return Promise.resolve(
      new StoredReceipt(second.draft!, attempts, numbering.peer, this.#components.sent, result.settled)
    )
  }

  /** Marks a new or restored send as unsettled. */
  register(send: TrackedSend): void {
    const { identity, template } = send
    if (identity === undefined) return
    if (!this.#inFlight.has(identity.id)) this.reserve(template.attributes, 1)
    this.#inFlight.set(identity.id, send)
  }

  unregister(send: TrackedSend): void {
    const { identity, template } = send
    if (identity === undefined || this.#inFlight.get(identity.id) !== send) return
    this.#inFlight.delete(identity.id)
    this.reserve(template.attributes, -1)
  }

  /** Returns the writes that remember a delivered message with an identity. */
  remember({ identity, attempts, attempt, template }: TrackedSend): Change[] {
    const at = Math.floor(this.#components.clock.now())
    const { id: name, content } = identity!
    const owner = idOwnerOf(template.attributes)
    return this.#components.ids.add({ name, content, at, attempts, peer: attempt!.peer, owner })
  }

  /**
   * Returns the writes that keep the id of a discarded message that a worker may have run. A repeat would have a new
   * number, so its receiver could not recognise it.
   */
  retire(name: string | undefined, attributes: AttributeSet): Change[] {
    if (name === undefined || attributes.guarantee?.mode !== 'exactly-once') return []
    const { ids, clock } = this.#components
    const owner = idOwnerOf(attributes)
    return ids.add({ name, content: UNKNOWN_OUTCOME, at: Math.floor(clock.now()), attempts: 1, peer: '', owner })
  }
}

function assertSame(send: TrackedSend, content: ContentDigests): void {
  if (isSameContent(send.identity!.content, content)) return
  const agent = send.template.name
  const { id } = send.draft!
  const message = isSameContent(content, UNKNOWN_OUTCOME)
    ? `The exactly-once message "${id}" to agent "${agent}" was cancelled or dropped after it had been sent, and may have committed. Check the agent's state, and use a new id if it has not.`
    : `The id "${id}" was already used for a different message to agent "${agent}".`
  throw new MeshError('ERR_ID_REUSED', message, { details: { id, agent } })
}
