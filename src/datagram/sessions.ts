/** Negotiates and rotates the keys of all datagram associations. */

import { KEY_LIFE, KEY_OVERLAP } from '../../protocols/datagram/constants.ts'
import type { Answer, Offer } from '../../protocols/datagram/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, RandomSource, Timer } from '../base/ports.ts'
import type { Association } from './association.ts'
import { agree, type KeyPair, type Keys, keyPairOf } from './packet-cipher.ts'

/** The keys that an inbound packet's session id selects. */
export interface Session {
  readonly association: Association
  readonly keys: Keys
}

interface PendingOffer extends KeyPair {
  readonly session: number
}

/**
 * The link's opener offers new keys every `KEY_LIFE` and uses them as soon as they are agreed. The other side switches
 * on the first packet that uses them. Old keys stay for `KEY_OVERLAP` to open packets in flight.
 */
export class Sessions {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #sessions = new Map<number, Session>()
  /** Unanswered offers. */
  readonly #offered = new Map<Association, PendingOffer>()
  /** Monotonic time and key generation of the last offer that this node answered. */
  readonly #answered = new Map<Association, { readonly at: number; readonly age: number }>()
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

  /** Throws `ERR_PROTOCOL` for an invalid key, or for offers that come too often, since each costs a key agreement. */
  answer(association: Association, { session: theirs, key }: Offer): Omit<Answer, 'addresses'> {
    const now = this.#clock.monotonic()
    const last = this.#answered.get(association)
    if (last !== undefined) {
      if (now - last.at < KEY_OVERLAP) throw new MeshError('ERR_PROTOCOL', 'new keys are offered too soon')
      // A new offer implies that the peer switched keys. Drop older ones even if no packet has arrived.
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
    if (own?.session !== offered) throw new MeshError('ERR_PROTOCOL', 'The datagram key answer matches no offer')
    this.#offered.delete(association)
    const [outbound, inbound] = agree(own, key, true)
    const session = { association, keys: { session: theirs, age: this.#age++, outbound, inbound } }
    this.#sessions.set(own.session, session)
    this.use(session)
    this.#renewals.set(association, this.#clock.after(KEY_LIFE, renew))
  }

  /** Switches to the session's keys, unless newer ones are in use. */
  use({ association, keys }: Session): void {
    const former = association.path.keys
    if (former === keys || (former !== undefined && former.age > keys.age)) return
    association.path.keys = keys
    if (former !== undefined) this.#clock.after(KEY_OVERLAP, () => this.#forget(association, keys.age))
  }

  /** Drops all keys and timers of an association. */
  end(association: Association): void {
    this.#offered.delete(association)
    this.#answered.delete(association)
    this.#renewals.get(association)?.cancel()
    this.#renewals.delete(association)
    this.#forget(association, Number.POSITIVE_INFINITY)
  }

  /** Drops keys older than generation `age`. */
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
