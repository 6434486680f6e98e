/** Makes sends with a caller-supplied id idempotent. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import type { Draft } from '../../messaging/message-builder.ts'
import { type ReceiptLog, StoredReceipt } from '../../messaging/receipt.ts'
import type { Receipt } from '../../messaging/types.ts'
import { digestOf } from './digest.ts'
import type { SentIds } from './sent-ids.ts'
import type { SentRecord } from './sent-record.ts'
import type { TrackedSend } from './tracked-send.ts'

export interface IdempotentSendsComponents {
  ids: SentIds
  clock: Clock
  sent: ReceiptLog
  /** Sends a new message. */
  sendReliably: (trackedSend: TrackedSend) => Promise<Receipt>
  /** Finds a dead letter by id digest. */
  letter: (name: string) => Promise<{ id: string; draft: Draft } | undefined> | undefined
  /** If that dead letter is being replayed or dropped, resolves when that is decided. */
  taken: (name: string) => Promise<void> | undefined
  /** The content digest of a draft, even if it has been re-encoded. */
  content: (draft: Draft) => string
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
  send(trackedSend: TrackedSend): Promise<Receipt> {
    const first = this.#inFlight.get(trackedSend.name!)
    if (first !== undefined) return this.#join(first, trackedSend)
    const taken = this.#components.taken(trackedSend.name!)
    if (taken !== undefined) return taken.then(() => this.send(trackedSend))
    const { receipt } = trackedSend
    this.begin(trackedSend)
    const known = this.#components.ids.find(trackedSend.name!)
    const letter = known === undefined ? this.#components.letter(trackedSend.name!) : undefined
    if (known === undefined && letter === undefined) return this.#components.sendReliably(trackedSend)
    this.#resolve(trackedSend, known, letter).catch((error: unknown) => {
      this.left(trackedSend)
      trackedSend.reject(error)
    })
    return receipt
  }

  async #resolve(
    trackedSend: TrackedSend,
    known: ReturnType<SentIds['find']>,
    letter: ReturnType<IdempotentSendsComponents['letter']>
  ): Promise<void> {
    const record = await known
    if (record !== undefined) {
      this.left(trackedSend)
      assertSame(trackedSend, record.content)
      trackedSend.attempts = record.attempts
      trackedSend.peer = record.peer
      trackedSend.ended('duplicate')
      return
    }
    const found = letter ?? this.#components.letter(trackedSend.name!)
    if (found === undefined) {
      await this.#components.sendReliably(trackedSend).catch(() => {})
      return
    }
    const dead = await found
    this.left(trackedSend)
    if (dead !== undefined) assertSame(trackedSend, this.#components.content(dead.draft))
    trackedSend.joined((dead && (await this.#replay(dead.id))) ?? (await this.send(trackedSend)))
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
    assertSame(second, first.content)
    // A non-durable send expects the final outcome, not a 'stored' receipt.
    if (!second.template.durable) return first.settled
    if (!first.stored) return first.receipt
    const { attempts, claimedAt, settled } = first
    return Promise.resolve(new StoredReceipt(second.draft!, attempts, claimedAt, this.#components.sent, settled))
  }

  /** Registers a new or restored send as unsettled. */
  begin(trackedSend: TrackedSend): void {
    if (trackedSend.name !== undefined) this.#inFlight.set(trackedSend.name, trackedSend)
  }

  /** Reverses `begin`. */
  left(trackedSend: TrackedSend): void {
    const { name } = trackedSend
    if (name !== undefined && this.#inFlight.get(name) === trackedSend) this.#inFlight.delete(name)
  }

  /** Returns the writes that remember a successful send. */
  done({ name, content, attempts, peer }: TrackedSend): Change[] {
    if (name === undefined) return []
    const record: SentRecord = { name, content, at: Math.floor(this.#components.clock.now()), attempts, peer }
    return this.#components.ids.add(record)
  }
}

/** The digest of a message's source, target and caller-supplied id. Undefined for a generated id. */
export function nameOf({ id, attributes }: Draft): string | undefined {
  if (id === undefined) return undefined
  const { source, routing } = attributes
  return digestOf(JSON.stringify([source, routing?.target, routing?.peer, routing?.instance, id])).toString('latin1')
}

/** The digest of a message's type and originally encoded data. */
export function contentOf({ attributes, code, data }: Draft): string {
  return digestOf(Buffer.concat([digestOf(`${attributes.type}\n${code}`), data])).toString('latin1')
}

function assertSame(trackedSend: TrackedSend, content: string): void {
  if (trackedSend.content === content) return
  const { id } = trackedSend.draft!
  throw new MeshError(
    'ERR_ID_REUSED',
    `The id "${id}" was already used for a different message to agent "${trackedSend.agent}".`,
    {
      details: { id, agent: trackedSend.agent }
    }
  )
}
