import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import type { Member } from '../../core/routing/group.ts'
import type { Outcome } from '../../core/routing/outcome.ts'
import type { Draft } from '../../runtime/delivery/composer.ts'
import { codeOf } from '../failures.ts'
import type { Places } from '../ordering/places.ts'
import { Carrier } from './carrier.ts'
import type { Consignment } from './consignment.ts'
import type { JobOwner } from './job-pools.ts'
import { Readings } from './readings.ts'
import { afterCoolDown, type SendingParts, wishFor } from './sending.ts'
import { WriteAhead, type WriteAheadOwner, type WriteAheadParts, type Writing } from './write-ahead.ts'

/** At most one first attempt on this node is recorded before its start in this time. Each costs a disk sync. */
const PRECHARGE_INTERVAL_MS = 250

export interface AttemptsParts extends SendingParts, WriteAheadParts {
  /** In total order. */
  places: Places
}

/** Whoever decides what comes of an attempt. */
export interface AttemptsOwner {
  /** Somebody may be called: what is for the same may go too. */
  found(consignment: Consignment): void
  /** There is nobody now, for a message that waits for somebody. */
  missed(consignment: Consignment, error: unknown): void
  settle(consignment: Consignment, error: unknown, delay: number | undefined, outcome?: Outcome): void
  /** The attempt failed before anybody was chosen. One that is `spared` does not count. */
  failed(consignment: Consignment, error: unknown, delay: number | undefined, final: boolean, spared?: boolean): void
  /** It could not be stored, and so was not accepted. */
  refused(consignment: Consignment, error: unknown): void
}

/**
 * One attempt to bring a consignment to somebody: who takes it, what has to be on disk before it leaves, and the
 * transmission. Invariants: a durable message leaves after its record, with its number, is on disk, or beside its first
 * (`WriteAhead`); no number leaves that another life could use again; what is exactly-once never leaves under a second number.
 */
export class Attempts implements WriteAheadOwner, JobOwner<Consignment> {
  readonly #parts: AttemptsParts
  readonly #owner: AttemptsOwner
  readonly #carrier: Carrier
  readonly #ahead: WriteAhead
  readonly #readings: Readings
  #prechargedAt = Number.NEGATIVE_INFINITY

  constructor(parts: AttemptsParts, owner: AttemptsOwner) {
    this.#parts = parts
    this.#owner = owner
    this.#carrier = new Carrier(parts)
    this.#ahead = new WriteAhead(parts, this)
    this.#readings = new Readings(
      parts.shelf,
      (consignment) => this.#go(consignment),
      (consignment, error) => owner.failed(consignment, error, undefined, (error as MeshError).code !== 'ERR_STORAGE')
    )
  }

  /** Puts it on disk as it is now. A message that cannot be was not accepted. */
  write(consignment: Consignment): void {
    this.#ahead.write(consignment)
  }

  /** Its attempts outlive this process; nobody waits for that. */
  note(consignment: Consignment): void {
    this.#ahead.note(consignment)
  }

  begin(consignment: Consignment): void {
    if (consignment.state !== 'in-flight') return
    if (consignment.draft === undefined || !this.#readings.idle) this.#readings.add(consignment)
    else this.#go(consignment)
  }

  /** What it waited for is there. Its place is before those that are being read now: they came later. */
  #goOn(consignment: Consignment): void {
    if (consignment.state === 'in-flight') this.#go(consignment)
  }

  #go(consignment: Consignment): void {
    if (consignment.template.group !== undefined && !isPlaced(consignment)) {
      this.#place(consignment)
      return
    }
    const { pools } = this.#parts
    const { template } = consignment
    this.#carrier.enter(consignment)
    // A worker that may still be running it is asked first, so that it recognises the copy.
    const waits = template.acknowledged && !this.#mayBeRunning(consignment)
    if (waits && pools.mustWait(template, consignment.wanted)) pools.add(consignment, this)
    else this.dispatch(consignment, undefined)
  }

  /** A worker has returned the message unstarted. It waits for a free worker within the same attempt. */
  returned(consignment: Consignment): void {
    const { numbers, pools } = this.#parts
    this.#carrier.forget(consignment)
    if (consignment.state !== 'in-flight') return
    // A copy from an earlier attempt could still reach the worker, so only a first attempt is released.
    if (consignment.pin !== undefined && consignment.attempts === 1 && !consignment.resent) {
      numbers.abandon(consignment)
      consignment.claim = undefined
      consignment.claimedAt = ''
      if (consignment.stored) this.note(consignment)
    }
    pools.add(consignment, this)
  }

  isPoison(consignment: Consignment, error: unknown): boolean {
    return this.#carrier.isPoison(consignment, error)
  }

  /**
   * A handler on this node that ends the process leaves nobody to count the crash. So the crash of a durable message is
   * recorded before the handler starts, and taken back when it stops.
   */
  progress(consignment: Consignment, running: boolean): Promise<unknown> | undefined {
    if (running === consignment.precharged || consignment.gone) return undefined
    if (running) {
      if (consignment.peer !== this.#parts.self || consignment.record === '') return undefined
      const now = this.#parts.clock.monotonic()
      if (consignment.attempts === 1 && now - this.#prechargedAt < PRECHARGE_INTERVAL_MS) return undefined
      this.#prechargedAt = now
    }
    consignment.precharged = running
    consignment.crashes += running ? 1 : -1
    return this.#ahead.note(consignment).ended
  }

  fail(consignment: Consignment, error: unknown): void {
    if (codeOf(error) === 'ERR_STOPPED') this.#owner.refused(consignment, error)
    else this.#owner.failed(consignment, error, undefined, false)
  }

  dispatch(consignment: Consignment, offered: Member | undefined): void {
    if (consignment.state !== 'in-flight') return
    const member = offered ?? this.#choose(consignment)
    if (member === undefined) {
      this.#unresolved(consignment)
      return
    }
    const { router, pointToPoint, order, self, foreign } = this.#parts
    const { peer } = member.target.place
    if (consignment.template.delivery === 'exactly-once' && foreign.at(peer) !== undefined) {
      router.unanswered(member)
      this.#owner.failed(consignment, beyondTheMesh(peer), undefined, true)
      return
    }
    const room = consignment.template.ordering === 'causal' && peer !== self ? order.room() : undefined
    const written = consignment.transmitted && consignment.writes > 0 ? this.#ahead.ended() : undefined
    const { paused } = pointToPoint
    const { flow } = consignment.template
    if (written === undefined && offered === undefined && paused.has(peer, flow)) {
      router.unanswered(member)
      paused.wait(flow, () => this.#goOn(consignment))
      return
    }
    const wait = written ?? room
    if (wait !== undefined) {
      router.unanswered(member)
      void wait.then(() => (offered ? this.dispatch(consignment, offered) : this.#goOn(consignment)))
      return
    }
    this.#owner.found(consignment)
    this.#carrier.bind(consignment, member)
    this.#leave(consignment, peer)
  }

  /** Where no group numbers it the first attempt has failed for good: it was never accepted. */
  #place(consignment: Consignment): void {
    this.#parts.places.take(consignment as Consignment & { draft: Draft }).then(
      () => this.#goOn(consignment),
      (error: unknown) => {
        const first = consignment.attempts === 1 && !consignment.transmitted
        this.#owner.failed(consignment, error, undefined, first)
      }
    )
  }

  /** Whoever may have handled it already is asked first, where it would recognise it. */
  #choose(consignment: Consignment): Member | undefined {
    const { template, claimedAt, member, transmitted } = consignment
    const { router, links } = this.#parts
    const now = links.turn.monotonic
    const { name, attributes, flow } = template
    const open = wishFor(this.#parts, flow, consignment.wish, consignment.refusals)
    // The first attempt, as most of them are.
    if (!transmitted && member === undefined) return router.choose(name, attributes.type, now, open)
    const { pin, among } = consignment
    const wish = among === undefined ? open : { ...open, coordinated: among }
    const choose = (narrowed: Consignment['wish']) => router.choose(name, attributes.type, now, narrowed)
    if (pin !== undefined) return choose({ ...wish, peer: pin })
    if (this.#mayBeRunning(consignment)) {
      const same = choose({ ...wish, peer: claimedAt })
      if (same !== undefined) return same
    }
    return choose(member === undefined ? wish : { ...wish, avoid: member })
  }

  /** Whether the last worker may have the message although the sender has heard no outcome. */
  #mayBeRunning({ claim, transmitted, failure, refusals, template, attempts }: Consignment): boolean {
    const uncertain = claim !== undefined && transmitted && !(failure instanceof RemoteError) && refusals === undefined
    return uncertain && (template.durable || attempts <= 2)
  }

  /** Now, or once what has to be on disk is there. */
  #leave(consignment: Consignment, peer: string): void {
    const { numbers } = this.#parts
    if (consignment.template.numbered && consignment.claimedAt !== peer) {
      const unbound = !consignment.transmitted || consignment.claim === undefined
      numbers.abandon(consignment)
      consignment.claim = numbers.for(peer).take()
      consignment.claimedAt = peer
      if (unbound) consignment.coordinated = consignment.member!.coordinated ?? ''
    }
    const { claim, storedClaim, stored, record } = consignment
    const may = claim === undefined || numbers.for(peer).mayLeave(claim)
    // A write that failed leaves the number as unused as it was: what comes after must not take it to be on disk.
    if (record !== '' && !(stored && storedClaim === claim && may)) this.#ahead.send(consignment)
    else if (may) this.carry(consignment)
    else {
      const carry = (): void => this.carry(consignment)
      // Who carries it looks whether its number may leave now.
      numbers.secured(peer).then(carry, carry)
    }
  }

  stored({ consignment, claim, claimedAt }: Writing): void {
    if (consignment.storedClaim !== claim) this.#parts.numbers.forgetFormer(consignment)
    consignment.storedClaim = claim
    consignment.storedAt = claimedAt
    consignment.kept()
    // It is read again when its turn comes.
    if (!consignment.admitted) consignment.draft = undefined
  }

  unstored({ consignment, waits }: Writing, error: unknown): void {
    const told = consignment.stored && !consignment.gone
    if (waits && !told) this.#carrier.left(consignment)
    // Another that is on its way decides.
    if (consignment.gone || (!told && consignment.writes > 0)) return
    if (told) {
      this.#owner.settle(consignment, error, undefined, 'neutral')
      return
    }
    // A letter that could not be sent again keeps its number.
    const { numbers, store, shelf } = this.#parts
    if (consignment.replaces === undefined) numbers.release(consignment)
    else numbers.abandon(consignment)
    store()
      .write(shelf.removal(consignment))
      .catch(() => {})
    this.#owner.refused(consignment, error)
  }

  carry(consignment: Consignment): void {
    const { peer, claim, template } = consignment
    if (consignment.state !== 'in-flight') {
      this.#carrier.left(consignment)
      return
    }
    const { numbers } = this.#parts
    try {
      if (claim !== undefined && !numbers.for(peer).mayLeave(claim)) throw unsecured()
      consignment.transmitted = true
      const freight = consignment as Consignment & { draft: Draft }
      if (template.group !== undefined) this.#parts.places.tell(freight.draft)
      if (!template.acknowledged) {
        this.#carrier.hand(freight, peer).then(
          () => this.#owner.settle(consignment, undefined, undefined),
          (error: unknown) => this.#owner.settle(consignment, error, undefined)
        )
      } else if (claim === undefined) {
        this.#carrier.carry(freight, peer)
      } else {
        const place = numbers.transmit(peer, claim)
        this.#carrier.carry(freight, peer, place)
      }
    } catch (error) {
      const full = (error as MeshError).code === 'ERR_QUEUE_FULL'
      this.#owner.settle(consignment, error, undefined, full ? 'neutral' : undefined)
    }
  }

  /**
   * Nobody of that name may be called now. A durable message waits until somebody may; of any other, that there is nobody
   * is the answer at the first attempt, and a failed attempt later.
   */
  #unresolved(consignment: Consignment): void {
    const { template, wanted } = consignment
    this.#parts.resolver.find(
      template.name,
      template.attributes.type,
      wanted,
      () => this.#goOn(consignment),
      (error: unknown) => {
        if (consignment.state !== 'in-flight') return
        if (template.durable) {
          this.#owner.missed(consignment, error)
          return
        }
        const first = consignment.member === undefined && consignment.attempts === 1
        if ((error as MeshError).code !== 'ERR_CIRCUIT_OPEN') this.#owner.failed(consignment, error, undefined, first)
        else {
          const { delay, spared } = afterCoolDown(this.#parts, template.name, wanted)
          this.#owner.failed(consignment, error, delay, false, spared)
        }
      }
    )
  }

  /** An attempt has ended; see `Carrier`. */
  settled(consignment: Consignment, error: unknown): void {
    this.#carrier.settled(consignment, error)
  }

  /** It is not sent any more, or not soon. */
  forget(consignment: Consignment): void {
    this.#carrier.forget(consignment)
  }

  /** Tells the router how an attempt went. */
  ended(consignment: Consignment, code: string | undefined, error: unknown, outcome: Outcome | undefined): void {
    this.#carrier.ended(consignment, code, error, outcome)
  }
}

/** In total order. */
function isPlaced({ draft }: Consignment): boolean {
  return draft?.extra?.sequence !== undefined
}

function beyondTheMesh(peer: string): MeshError {
  return new MeshError('ERR_UNSUPPORTED', `${peer} is outside the mesh: nothing is delivered there exactly once`)
}

function unsecured(): MeshError {
  return new MeshError('ERR_STORAGE', 'the numbers of its receiver cannot be reserved')
}
