import { KEY_LIFE, KEY_OVERLAP } from '../../protocols/datagram/constants.ts'
import type { Answer, Offer } from '../../protocols/datagram/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, RandomSource, Timer } from '../base/ports.ts'
import type { Association } from './association.ts'
import { agree, type KeyPair, type Keys, keyPairOf } from './packet-cipher.ts'

/** Keys under the session by which the peer names them. */
export interface Session {
  readonly association: Association
  readonly keys: Keys
}

interface Offered extends KeyPair {
  readonly session: number
}

/**
 * The keys of all associations. Whoever opened the link offers, again after each `KEY_LIFE`, and uses what was agreed at once; the
 * other side once something comes that was sealed so. Older keys still open what is on its way.
 */
export class Sessions {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #sessions = new Map<number, Session>()
  /** Offers that were not answered. */
  readonly #offered = new Map<Association, Offered>()
  /** The last offer of each that was answered: monotonic ms, and the age of the keys. */
  readonly #answered = new Map<Association, { readonly at: number; readonly age: number }>()
  /** When each that we offered to is to have new keys. */
  readonly #renewals = new Map<Association, Timer>()
  #age = 0

  constructor(clock: Clock, rng: RandomSource) {
    this.#clock = clock
    this.#rng = rng
  }

  get(session: number): Session | undefined {
    return this.#sessions.get(session)
  }

  offer(association: Association): Offer {
    const offered = { session: this.#fresh(), ...keyPairOf(this.#rng.bytes(32)) }
    this.#offered.set(association, offered)
    return { session: offered.session, key: offered.publicKey }
  }

  /** Throws `ERR_PROTOCOL`, also for who offers again while the last keys are hardly in use: agreeing costs more than asking. */
  answer(association: Association, { session: theirs, key }: Offer): Omit<Answer, 'addresses'> {
    const now = this.#clock.monotonic()
    const last = this.#answered.get(association)
    if (last !== undefined) {
      if (now - last.at < KEY_OVERLAP) throw new MeshError('ERR_PROTOCOL', 'new keys are offered too soon')
      // Whoever offers again has used those since, even where nothing gets through: else they would pile up.
      this.#forget(association, last.age)
    }
    const pair = keyPairOf(this.#rng.bytes(32))
    const [inbound, outbound] = agree(pair, key, false)
    const session = this.#fresh()
    const keys = { session: theirs, age: this.#age++, outbound, inbound }
    this.#answered.set(association, { at: now, age: keys.age })
    this.#sessions.set(session, { association, keys })
    return { session, key: pair.publicKey, offered: theirs }
  }

  /** `renew` is called when it is time to offer again. Throws `ERR_PROTOCOL`. */
  complete(association: Association, { session: theirs, key, offered }: Answer, renew: () => void): void {
    const own = this.#offered.get(association)
    if (own?.session !== offered) throw new MeshError('ERR_PROTOCOL', 'an answer to what was not offered')
    this.#offered.delete(association)
    const [outbound, inbound] = agree(own, key, true)
    const session = { association, keys: { session: theirs, age: this.#age++, outbound, inbound } }
    this.#sessions.set(own.session, session)
    this.use(session)
    this.#renewals.set(association, this.#clock.after(KEY_LIFE, renew))
  }

  /** Its keys are the ones to use from now on, unless there are later ones. */
  use({ association, keys }: Session): void {
    const former = association.path.keys
    if (former === keys || (former !== undefined && former.age > keys.age)) return
    association.path.keys = keys
    if (former !== undefined) this.#clock.after(KEY_OVERLAP, () => this.#forget(association, keys.age))
  }

  /** The association is over. */
  end(association: Association): void {
    this.#offered.delete(association)
    this.#answered.delete(association)
    this.#renewals.get(association)?.cancel()
    this.#renewals.delete(association)
    this.#forget(association, Number.POSITIVE_INFINITY)
  }

  /** Those that came before. */
  #forget(association: Association, age: number): void {
    for (const [session, one] of this.#sessions) {
      if (one.association === association && one.keys.age < age) this.#sessions.delete(session)
    }
  }

  #fresh(): number {
    for (;;) {
      const session = Buffer.from(this.#rng.bytes(4)).readUInt32BE()
      if (!this.#sessions.has(session)) return session
    }
  }
}
