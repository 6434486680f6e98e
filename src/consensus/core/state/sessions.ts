/** The table of client sessions that deduplicates commands (thesis 6.3). */

import { IdTable } from '../../../base/core/collections/id-table.ts'
import { LruList } from './lru-list.ts'
import { NamedTable } from './named-table.ts'
import { ClientSession } from './session.ts'
import type { ApplyContext } from './types.ts'
import { fieldsOf, listOf, malformed, textOf } from './validation.ts'

/** An idle session takes about 300 bytes. */
export const MAX_SESSIONS = 10_000

/** In UTF-16 code units. */
const MAX_NONCE_LENGTH = 64

/** At the limit, the least recently used session expires. Its later commands are refused, so none is applied twice. */
export class ClientSessions {
  readonly #byNumber = new IdTable<ClientSession>(0)
  readonly #byNonce = new NamedTable<ClientSession>()
  readonly #recency = new LruList<ClientSession>()

  /** `{ open: nonce }` returns the session ID, which is a log index. It is idempotent, so a client can retry it. */
  apply(command: unknown, { index }: ApplyContext): number {
    const nonce = textOf(fieldsOf(command)['open'], 'the nonce')
    if (nonce === '' || nonce.length > MAX_NONCE_LENGTH)
      throw malformed(`a nonce must have 1 to ${MAX_NONCE_LENGTH} characters`)
    const known = this.#byNonce.get(nonce)
    if (known !== undefined) {
      this.#recency.use(known, index)
      return known.number
    }
    this.#add(new ClientSession(index, nonce), index)
    if (this.#byNonce.size > MAX_SESSIONS) this.#expire(this.#recency.oldest!)
    return index
  }

  /** Returns the session, if it exists, and marks it as used at `index`. */
  use(number: number, index: number): ClientSession | undefined {
    const session = this.#byNumber.get(number)
    if (session !== undefined) this.#recency.use(session, index)
    return session
  }

  #add(session: ClientSession, index: number): void {
    this.#byNumber.add(session)
    this.#byNonce.set(session.nonce, session)
    this.#recency.add(session, index)
  }

  #expire(session: ClientSession): void {
    this.#byNumber.delete(session.number)
    this.#byNonce.delete(session.nonce)
    this.#recency.delete(session)
  }

  /** Least recently used first. */
  toData(): unknown[] {
    return Array.from(this.#recency, (session) => session.toData())
  }

  restore(data: unknown): void {
    for (const session of [...this.#recency]) this.#expire(session)
    for (const item of listOf(data, 'the sessions')) {
      const session = ClientSession.fromData(item)
      const known = this.#byNumber.get(session.number) !== undefined || this.#byNonce.get(session.nonce) !== undefined
      if (known) throw malformed('duplicate session')
      this.#add(session, session.used)
    }
  }
}
