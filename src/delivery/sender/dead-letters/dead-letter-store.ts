/** Stores and indexes dead letters. */

import type { AttributeSet } from '../../../../protocols/envelope/header/attributes.ts'
import { StandaloneDecoder } from '../../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Change } from '../../../base/core/change.ts'
import { FairMap } from '../../../base/core/collections/bounded-map.ts'
import { fitsShare, RESERVE, Shares } from '../../../base/core/flow/fair-share.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import type { Store } from '../../../storage/types.ts'
import type { Claim } from '../../core/sequence-allocator.ts'
import { budgetOwnerOf } from '../ids/budget-owner.ts'
import { idDigestOf } from '../ids/digest.ts'
import { decodeRecord } from '../outbox/outbox-record.ts'
import type { ProducerSequences } from '../sends/producer-sequences.ts'
import { type DeadLetterHeader, decodeDeadLetter, encodeDeadLetter } from './dead-letter-record.ts'

/** The in-memory index entry of a dead letter. */
export interface StoredDeadLetter {
  readonly id: string
  readonly record: string
  /** The outbox record that holds its message, if the letter's own record does not. */
  readonly body: string | undefined
  readonly agent: string
  readonly owner: string
  /** The digest of its caller-supplied id, if any. */
  readonly name: string | undefined
  /** Set if the message has a caller-supplied id, and a worker may have run it. */
  readonly inDoubt: AttributeSet | undefined
  /** Its sequence number, held until it is dropped so that a replay can be deduplicated. */
  readonly claim: Claim | undefined
  readonly peer: string
  readonly coordinated: string
  readonly isPinned: boolean
  /** The call that submitted the message had already resolved, so this letter is the only trace of the failure. */
  readonly isUnreported?: boolean
}

/** See `IdempotentSends.retire`. */
export type RetireId = (name: string | undefined, attributes: AttributeSet) => Change[]

const PREFIX = 'letters/'

/**
 * Keeps dead letters under `letters/<n>`, oldest first.
 *
 * A pinned letter is never evicted. `checkRoom` bounds their number by refusing new work, so only work that was already
 * accepted can exceed `limit`. The other letters use the rest of `limit`, and at least its reserve.
 */
export class DeadLetterStore {
  readonly #store: () => Store
  readonly #numbers: ProducerSequences
  readonly #limit: number
  readonly #retireId: RetireId
  readonly #decoder = new StandaloneDecoder()
  readonly #byId = new Map<string, StoredDeadLetter>()
  readonly #evictable = new FairMap<string, StoredDeadLetter>(Number.POSITIVE_INFINITY, ({ owner }) => owner)
  readonly #pinned = new Shares()
  readonly #byName = new Map<string, StoredDeadLetter>()
  /** Letters between `take` and `release`, by id digest. */
  readonly #taken = new Map<string, PromiseWithResolvers<void>>()
  #last = 0

  constructor(store: () => Store, numbers: ProducerSequences, limit: number, retireId: RetireId) {
    this.#retireId = retireId
    this.#store = store
    this.#numbers = numbers
    this.#limit = limit
  }

  get size(): number {
    return this.#byId.size
  }

  /** The number of this process's letters whose failure no caller has seen. */
  get unreported(): number {
    return this.list(undefined).filter(({ isUnreported }) => isUnreported).length
  }

  async load(unreadable: (record: string, error: unknown) => void): Promise<void> {
    for await (const [record, value] of this.#store().entries(PREFIX)) {
      this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))
      try {
        const letter = await this.#decode(value)
        if (letter === undefined) {
          // The outbox may use the lost record's key again.
          await this.#store().write([{ key: record, value: undefined }])
          throw new MeshError('ERR_CORRUPT', 'The message of this dead letter was lost in a repair.')
        }
        const { head, message } = letter
        const body = head.body?.[0]
        const { id, agent, peer, number, coordinated = '' } = head
        const claim = number === 0 ? undefined : this.#numbers.for(peer).restore(number)
        const draft = Draft.of(message.outgoing())
        const owner = ownerOf(agent, draft.attributes)
        const isPinned =
          head.pinned ?? (head.pipeline !== undefined || (head.topic === undefined && body !== undefined))
        this.putBack({ id, record, body, agent, owner, ...idOf(draft, claim), claim, peer, coordinated, isPinned })
      } catch (error) {
        unreadable(record, error)
      }
    }
  }

  /** Call before accepting work whose failure would make a pinned letter. Throws `ERR_QUEUE_FULL`. */
  checkRoom(agent: string, attributes: AttributeSet): void {
    const limit = this.#limit
    if (this.#pinned.total < limit) return
    // The backlog of one owner may fail all at once. Its excess must not use up the reserve of the others.
    const total = this.#pinned.byOwner.values().reduce((sum, letters) => sum + Math.min(letters, limit), 0)
    if (fitsShare(limit, total, this.#pinned.of(ownerOf(agent, attributes)))) return
    const problem = `Cannot accept more work for "${agent}", because this node holds ${this.#pinned.total} dead letters of accepted work.`
    const remedy = 'Replay or drop them with `phoenix dead-letters` or `node.deadLetters`, or raise limits.deadLetters.'
    throw new MeshError('ERR_QUEUE_FULL', `${problem} ${remedy}`, { details: { agent, reason: 'dead-letters' } })
  }

  /**
   * Stores a letter atomically with `others`. Returns its unique id and the evicted letters. Rejects with
   * `ERR_STORAGE`.
   */
  async add(
    head: DeadLetterHeader,
    draft: Draft,
    claim: Claim | undefined,
    others: readonly Change[],
    isUnreported = false
  ): Promise<{ id: string; gone: StoredDeadLetter[] }> {
    const id = this.#freeId(head.id)
    const record = PREFIX + (++this.#last).toString(16).padStart(14, '0')
    const { agent, peer, coordinated = '', pinned: isPinned = false } = head
    const gone = isPinned ? [] : this.#evict()
    const owner = ownerOf(agent, draft.attributes)
    const entry = {
      id,
      record,
      body: head.body?.[0],
      agent,
      owner,
      ...idOf(draft, claim),
      claim,
      peer,
      coordinated,
      isPinned,
      isUnreported
    }
    this.putBack(entry)
    const changes = gone.flatMap((letter) => this.#discarding(letter))
    changes.push(...others, { key: record, value: encodeDeadLetter({ ...head, id }, draft) })
    try {
      await this.#store().write(changes)
    } catch (error) {
      this.#takeOut(entry)
      this.#putBackFirst(gone)
      throw error
    }
    for (const letter of gone) this.#settle(letter)
    return { id, gone }
  }

  /** Lists the letters, oldest first. */
  list(agent: string | undefined): StoredDeadLetter[] {
    return [...this.#byId.values()].filter((letter) => agent === undefined || letter.agent === agent)
  }

  find(id: string): StoredDeadLetter | undefined {
    return this.#byId.get(id)
  }

  /** Finds a letter by the digest of its caller-supplied id. */
  named(name: string): StoredDeadLetter | undefined {
    return this.#byName.get(name)
  }

  /** Makes the following `read` calls for these letters cheap. */
  async prefetch(letters: readonly StoredDeadLetter[]): Promise<void> {
    await this.#store().prefetch?.(letters.flatMap(keysOf))
  }

  /** Returns undefined if the letter was deleted meanwhile. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`. */
  async read({ record }: StoredDeadLetter): Promise<{ head: DeadLetterHeader; message: WireMessage } | undefined> {
    const bytes = await this.#store().get(record)
    return bytes === undefined ? undefined : this.#decode(bytes)
  }

  async #decode(bytes: Uint8Array): Promise<{ head: DeadLetterHeader; message: WireMessage } | undefined> {
    const { head, message } = decodeDeadLetter(bytes, this.#decoder)
    if (message !== undefined) return { head, message }
    const body = await this.#store().get(head.body![0])
    return body && { head, message: decodeRecord(body, this.#decoder).message }
  }

  /** The outbox records that belong to dead letters. */
  bodies(): Set<string> {
    return new Set(this.list(undefined).flatMap(({ body }) => body ?? []))
  }

  /** If the letter is currently taken, resolves when it is released. */
  taken(name: string): Promise<void> | undefined {
    return this.#taken.get(name)?.promise
  }

  /**
   * Removes a letter from the index, but not from disk. The caller must delete it or `putBack`, and then call
   * `release`.
   */
  take(id: string): StoredDeadLetter {
    const entry = this.#byId.get(id)
    if (entry === undefined) throw noSuchLetter(id)
    this.#takeOut(entry)
    if (entry.name !== undefined) this.#taken.set(entry.name, Promise.withResolvers())
    return entry
  }

  /** Wakes the repeated sends that wait for this letter. */
  release({ name }: StoredDeadLetter): void {
    if (name === undefined) return
    this.#taken.get(name)?.resolve()
    this.#taken.delete(name)
  }

  putBack(entry: StoredDeadLetter): void {
    const known = this.#byId.get(entry.id)
    if (known !== undefined) this.#takeOut(known)
    this.#byId.set(entry.id, entry)
    if (entry.isPinned) this.#pinned.add(entry.owner, 1)
    else this.#evictable.set(entry.id, entry)
    if (entry.name !== undefined) this.#byName.set(entry.name, entry)
  }

  /** Restores evicted letters as the oldest. */
  #putBackFirst(letters: readonly StoredDeadLetter[]): void {
    if (letters.length === 0) return
    const younger = [...this.#byId.values()]
    for (const letter of [...letters, ...younger]) this.putBack(letter)
  }

  #takeOut(entry: StoredDeadLetter): void {
    const { id, name } = entry
    if (this.#byId.get(id) !== entry) return
    this.#byId.delete(id)
    if (entry.isPinned) this.#pinned.add(entry.owner, -1)
    else this.#evictable.delete(id)
    if (name !== undefined && this.#byName.get(name) === entry) this.#byName.delete(name)
  }

  /** Deletes a letter and releases its number. Rejects with `ERR_STORAGE` or `ERR_NO_SUCH_LETTER`. */
  async drop(id: string): Promise<void> {
    const entry = this.take(id)
    try {
      await this.#store().write(this.#discarding(entry))
    } catch (error) {
      this.putBack(entry)
      throw error
    } finally {
      this.release(entry)
    }
    this.#settle(entry)
  }

  #discarding(letter: StoredDeadLetter): Change[] {
    return [...deletionOf(letter), ...(letter.inDoubt === undefined ? [] : this.#retireId(letter.name, letter.inDoubt))]
  }

  #settle({ claim, peer }: StoredDeadLetter): void {
    if (claim !== undefined) this.#numbers.for(peer).settle(claim)
  }

  /** Evicts the oldest evictable letters of the owner with the most, until one more fits. */
  #evict(): StoredDeadLetter[] {
    const gone: StoredDeadLetter[] = []
    const room = Math.max(1, RESERVE * this.#limit, this.#limit - this.#pinned.total)
    while (this.#evictable.size >= room) {
      const letter = this.#evictable.get(this.#evictable.nextEvicted())!
      this.#takeOut(letter)
      gone.push(letter)
    }
    return gone
  }

  /** Different agents may use the same message id. */
  #freeId(id: string): string {
    let free = id
    for (let n = 2; this.#byId.has(free); n++) free = `${id}#${n}`
    return free
  }
}

/** A message gives up its number when its worker confirms that it has committed nothing. */
function idOf(draft: Draft, claim: Claim | undefined): Pick<StoredDeadLetter, 'name' | 'inDoubt'> {
  const name = idDigestOf(draft)
  return { name, inDoubt: name === undefined || claim === undefined ? undefined : draft.attributes }
}

/** A publication has no target, so its queue group takes that place. */
function ownerOf(agent: string, attributes: AttributeSet): string {
  return `${budgetOwnerOf(attributes)}\n${agent}`
}

export function noSuchLetter(id: string): MeshError {
  return new MeshError('ERR_NO_SUCH_LETTER', `There is no dead letter "${id}".`, { details: { id } })
}

/** The changes that delete a dead letter and its message. */
export function deletionOf(letter: StoredDeadLetter): Change[] {
  return keysOf(letter).map((key) => ({ key, value: undefined }))
}

function keysOf({ record, body }: StoredDeadLetter): string[] {
  return body === undefined ? [record] : [record, body]
}
