import { IdTable } from '../../../base/core/id-table.ts'
import { LruList } from './lru-list.ts'
import { NamedTable } from './named-table.ts'
import { ClientSession } from './session.ts'
import type { ApplyContext } from './types.ts'
import { fieldsOf, listOf, malformed, textOf } from './validation.ts'

/** Sessions that are remembered. A session that does nothing costs about 300 bytes. */
export const MAX_SESSIONS = 10_000

/** UTF-16 units. */
const MAX_NONCE = 64

/**
 * The clients of a group, so that a command that comes twice is done once (thesis 6.3). Whoever was idle longest, counted in
 * entries of the log, is forgotten when there is one too many; what it sends afterwards is refused and never done twice.
 */
export class ClientSessions {
  readonly #byNumber = new IdTable<ClientSession>(0)
  readonly #byNonce = new NamedTable<ClientSession>()
  readonly #recency = new LruList<ClientSession>()

  /**
   * `{ open: nonce }`: the index of the entry that opened it. The same nonce opens no second one, so that a client that lost
   * the answer asks again.
   */
  apply(command: unknown, { index }: ApplyContext): number {
    const nonce = textOf(fieldsOf(command)['open'], 'the nonce')
    if (nonce === '' || nonce.length > MAX_NONCE) throw malformed(`a nonce has 1 to ${MAX_NONCE} characters`)
    const known = this.#byNonce.get(nonce)
    if (known !== undefined) {
      this.#recency.use(known, index)
      return known.number
    }
    this.#add(new ClientSession(index, nonce), index)
    if (this.#byNonce.size > MAX_SESSIONS) this.#expire(this.#recency.oldest!)
    return index
  }

  /** The session, used by the entry `index`. Undefined where it is not known, or not any more. */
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

  /** From the least recently used on. */
  toData(): unknown[] {
    return Array.from(this.#recency, (session) => session.toData())
  }

  restore(data: unknown): void {
    for (const session of [...this.#recency]) this.#expire(session)
    for (const item of listOf(data, 'the sessions')) {
      const session = ClientSession.fromData(item)
      const known = this.#byNumber.get(session.number) !== undefined || this.#byNonce.get(session.nonce) !== undefined
      if (known) throw malformed('a session twice')
      this.#add(session, session.used)
    }
  }
}
