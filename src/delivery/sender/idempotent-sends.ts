/** Makes sends with a caller-supplied id idempotent. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import { hashText } from '../../base/core/hash.ts'
import type { Clock } from '../../base/ports.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import { type ReceiptLog, SettledReceipt, StoredReceipt } from '../../messaging/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import { budgetOwnerOf } from './budget-owner.ts'
import { canonicalData, type EncodedData } from './canonical-data.ts'
import { type ContentDigests, digestOf, isSameContent } from './digest.ts'
import type { SentIds } from './sent-ids.ts'
import type { TrackedSend } from './tracked-send.ts'

export interface IdempotentSendsComponents {
  ids: SentIds
  clock: Clock
  sent: ReceiptLog
  /** Sends a new message. */
  sendReliably: (send: TrackedSend) => Promise<Receipt>
  /** Finds a dead letter by id digest. */
  letter: (idDigest: string) => Promise<{ id: string; draft: Draft } | undefined> | undefined
  /** If that dead letter is being replayed or dropped, resolves when that is decided. */
  taken: (idDigest: string) => Promise<void> | undefined
  replay: (letter: string) => Promise<Receipt | undefined>
}

/**
 * The same id, sender and target identify the same message. A repeat joins the original if that is in flight, resolves
 * as a duplicate if it was delivered, and replays it if it is a dead letter.
 */
export class IdempotentSends {
  readonly #components: IdempotentSendsComponents
  /** Unsettled sends by id digest, including those still being looked up, so that repeats join them. */
  readonly #inFlight = new Map<string, TrackedSend>()

  constructor(components: IdempotentSendsComponents) {
    this.#components = components
  }

  /** Rejects with `ERR_ID_REUSED`, `ERR_STORAGE` or any send error. */
  send(send: TrackedSend): Promise<Receipt> {
    const first = this.#inFlight.get(send.identity!.id)
    if (first !== undefined) return this.#join(first, send)
    const taken = this.#components.taken(send.identity!.id)
    if (taken !== undefined) return taken.then(() => this.send(send))
    const { receipt } = send.result
    this.register(send)
    const known = this.#components.ids.find(send.identity!.id)
    const letter = known === undefined ? this.#components.letter(send.identity!.id) : undefined
    if (known === undefined && letter === undefined) return this.#components.sendReliably(send)
    this.#resolve(send, known, letter).catch((error: unknown) => {
      this.unregister(send)
      send.result.reject(error)
    })
    return receipt
  }

  async #resolve(
    send: TrackedSend,
    known: ReturnType<SentIds['find']>,
    letter: ReturnType<IdempotentSendsComponents['letter']>
  ): Promise<void> {
    const record = await known
    if (record !== undefined) {
      this.unregister(send)
      assertSame(send, record.content)
      const { sent } = this.#components
      send.result.resolve(new SettledReceipt(send.draft!, 'duplicate', record.attempts, record.peer, sent, undefined))
      return
    }
    const found = letter ?? this.#components.letter(send.identity!.id)
    if (found === undefined) {
      await this.#components.sendReliably(send).catch(() => {})
      return
    }
    const dead = await found
    this.unregister(send)
    if (dead !== undefined) assertSame(send, contentDigestsOf(dead.draft))
    send.result.follow((dead && (await this.#replay(dead.id))) ?? (await this.send(send)))
  }

  /** Returns undefined if another caller took the letter first. */
  async #replay(letter: string): Promise<Receipt | undefined> {
    try {
      return await this.#components.replay(letter)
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
    if (send.identity !== undefined) this.#inFlight.set(send.identity.id, send)
  }

  unregister(send: TrackedSend): void {
    const { identity } = send
    if (identity !== undefined && this.#inFlight.get(identity.id) === send) this.#inFlight.delete(identity.id)
  }

  /** Returns the writes that remember a delivered message with an identity. */
  remember({ identity, attempts, attempt, template }: TrackedSend): Change[] {
    const at = Math.floor(this.#components.clock.now())
    const { id: name, content } = identity!
    const owner = hashText(budgetOwnerOf(template.attributes)).toString(36)
    return this.#components.ids.add({ name, content, at, attempts, peer: attempt!.peer, owner })
  }
}

/** The digest of a message's source, target and caller-supplied id. Undefined for a generated id. */
export function idDigestOf({ id, attributes }: Draft): string | undefined {
  if (id === undefined) return undefined
  const { source, routing } = attributes
  return digestOf(JSON.stringify([source, routing?.target, routing?.peer, routing?.instance, id])).toString('latin1')
}

export function contentDigestsOf(draft: Draft): ContentDigests {
  const { type } = draft.attributes
  const encoded = dataDigestOf(type, draft)
  const canonical = canonicalData(draft)
  const isCanonical = canonical.code === draft.code && Buffer.compare(canonical.data, draft.data) === 0
  return { encoded, canonical: isCanonical ? encoded : dataDigestOf(type, canonical) }
}

function dataDigestOf(type: string, { code, data }: EncodedData): string {
  return digestOf(Buffer.concat([digestOf(`${type}\n${code}`), data])).toString('latin1')
}

function assertSame(send: TrackedSend, content: ContentDigests): void {
  if (isSameContent(send.identity!.content, content)) return
  const agent = send.template.name
  const { id } = send.draft!
  throw new MeshError('ERR_ID_REUSED', `The id "${id}" was already used for a different message to agent "${agent}".`, {
    details: { id, agent }
  })
}
