/** The worker's side of pool balancing: it returns surplus items and offers free slots to senders. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { HandlerReport } from '../../../protocols/jobs/messages.ts'
import { parseReservation } from '../../../protocols/jobs/reservation.ts'
import { senderOf, urgencyOf } from '../../../protocols/point-to-point/messages.ts'
import { afterStall } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Prefetch } from '../../delivery/core/prefetch.ts'
import type { Links, WindowSizing } from '../../links/types.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import {
  isAddressed,
  isCall,
  isCausal,
  isMovable,
  isReturnable,
  RETURNED,
  refuse,
  type WorkItem
} from '../work-item.ts'

/** How long offered slots are kept for their sender, and how long at most while its bytes are still travelling. */
const OFFER_TIMEOUT_MS = 1_000
export const MAX_OFFER_MS = 30_000
/** How long a sender's causally ordered items are returned if it makes no reservation. */
const BLOCK_TIMEOUT_MS = 5_000
/** How many later items that cannot move may start before a reservation is served regardless. */
const MAX_OVERTAKES = 8
/** Open reservations per handler. A sender needs one for each type and urgency. */
const MAX_RESERVATIONS = 16_384

/** What slot offers need of a handler's queue. */
export interface OfferingQueue {
  readonly takesCalls: boolean
  readonly prefetch: Prefetch
  /** In the order in which they are served. */
  readonly reservations: OpenReservation[]
  /** Slots that were offered and whose items have not arrived. */
  offered: number
  /** How many more items it would take now. */
  readonly capacity: number
  readonly length: number
  readonly report: HandlerReport
  /** Whether the item's caller has items of normal priority queued. */
  hasCaller(item: WorkItem): boolean
  replyAttributes(type: string): AttributeSet
  /** Takes an item that answers an offer. A `kept` item is not returned while the agent is open. */
  pushOffered(item: WorkItem, kept: boolean): void
}

export interface OpenReservation {
  readonly call: ServedCall
  readonly jobs: number
  /** 2 for critical items, 1 for high priority, -1 for low, otherwise 0. */
  readonly urgency: number
  readonly queues: readonly OfferingQueue[]
  /** How many more queued items may start first. */
  overtakes: number
}

interface Offer {
  readonly call: ServedCall
  readonly queue: OfferingQueue
  readonly kept: boolean
  readonly timer: Timer
  slots: number
  /** Monotonic ms. Undefined once the first item has arrived. */
  offeredAt: number | undefined
}

export interface SlotOffersComponents {
  readonly clock: Clock
  readonly links: Pick<Links & WindowSizing, 'movedAt' | 'roundTripTo' | 'reconnections'>
  /** Whether the mesh may have nodes that this one does not know. */
  crowded(): boolean
  /** How many instances of the agent this node knows, here and on other nodes. */
  instances(agent: string): { local: number; remote: number }
}

/**
 * The worker's side of late binding (`protocols/jobs`). A busy worker returns unstarted items, their senders reserve at
 * every worker, and a worker offers each free slot to the next node in turn, and there to the next caller.
 *
 * Invariant: after a causally ordered item was returned, later items of its flow are returned too, until its sender
 * reserves again.
 */
export class SlotOffers {
  readonly instances: SlotOffersComponents['instances']
  readonly #clock: Clock
  readonly #links: SlotOffersComponents['links']
  readonly #crowded: () => boolean
  /** By flow, oldest first. */
  readonly #offers = new Map<string, Offer[]>()
  readonly #blocked = new Map<string, Timer>()

  constructor({ clock, links, instances, crowded }: SlotOffersComponents) {
    this.#crowded = crowded
    this.#clock = clock
    this.#links = links
    this.instances = instances
  }

  /** Whether the agent may have more than one instance. */
  isPool(agent: string): boolean {
    const { local, remote } = this.instances(agent)
    return local + remote > 1 || this.#crowded()
  }

  /** Deals with an arriving item that answers an offer or follows a returned item. Returns false for any other item. */
  intercept(item: WorkItem): boolean {
    if (this.#offers.size + this.#blocked.size === 0 || !isReturnable(item)) return false
    const flow = flowOf(item)
    if (isCausal(item) && this.#blocked.has(flow)) {
      refuse(item, RETURNED)
      return true
    }
    return this.#answerOffer(flow, item, true)
  }

  /** The item has joined a run that exists already. If it answers an offer, that slot is free again. */
  absorbed(item: WorkItem): void {
    if (this.#offers.size > 0) this.#answerOffer(flowOf(item), item, false)
  }

  #answerOffer(flow: string, item: WorkItem, needsSlot: boolean): boolean {
    const offer = this.#offers.get(flow)?.[0]
    if (offer === undefined || !isMovable(item)) return false
    if (offer.offeredAt !== undefined) offer.queue.prefetch.fetched(this.#clock.monotonic() - offer.offeredAt)
    offer.offeredAt = undefined
    offer.slots--
    offer.queue.offered--
    // The turns of tasks share their flow with other replicated jobs, but may have another handler.
    const fits = needsSlot && isCall(item) === offer.queue.takesCalls
    if (fits) offer.queue.pushOffered(item, offer.kept)
    if (offer.slots === 0) this.#withdraw(flow, offer)
    return fits
  }

  /** Returns an unstarted item to its sender. */
  giveBack(item: WorkItem): void {
    const flow = flowOf(item)
    if (isCausal(item) && !this.#blocked.has(flow)) {
      const { peer } = item
      const { reconnections } = this.#links
      const awayAt = (): number =>
        reconnections?.canResume(peer) && !reconnections.isSteady(peer) ? this.#clock.monotonic() : 0
      const timer = afterStall(this.#clock, BLOCK_TIMEOUT_MS, awayAt, () => this.#blocked.delete(flow))
      this.#blocked.set(flow, timer)
    }
    refuse(item, RETURNED)
  }

  /** Returns an item for a closed instance if another instance can take it. */
  giveBackFromClosed(item: WorkItem): boolean {
    const { local, remote } = this.instances(item.target)
    if (local + remote === 0 || !isReturnable(item) || isAddressed(item)) return false
    this.giveBack(item)
    return true
  }

  /** Registers a reservation with the queues that handle its type, one for each local instance. */
  reserve(call: ServedCall, queues: readonly OfferingQueue[]): void {
    const flow = flowOf(call)
    this.#blocked.get(flow)?.cancel()
    this.#blocked.delete(flow)
    const reservation = this.#open(call, queues)
    if (reservation === undefined) return
    call.release()
    call.onCancel = () => remove(reservation)
    for (const { reservations } of queues) append(reservations, reservation)
    for (const queue of queues.toSorted((a, b) => b.capacity - a.capacity)) this.offer(queue)
  }

  /** Answers a query with the sum of the local instances' queues, at the pace of the slowest. */
  report(call: ServedCall, queues: readonly OfferingQueue[]): void {
    try {
      if (!call.stream) throw new MeshError('ERR_MALFORMED', 'A query must ask for a stream.')
      if (queues.length === 0) throw new MeshError('ERR_STOPPED', `Agent "${call.target}" takes no such jobs here.`)
      call.part(queues[0]!.replyAttributes(call.message.type), queues.map(({ report }) => report).reduce(sumOf))
      call.end()
    } catch (error) {
      call.fail(error)
    }
  }

  /** Offers the queue's capacity. Call it whenever that may have grown. */
  offer(queue: OfferingQueue): void {
    while (queue.reservations.length > 0) {
      const { capacity } = queue
      const next = capacity > 0 ? queue.reservations[0] : overdueAt(queue)
      if (next === undefined) return
      this.#grant(next, queue, Math.max(1, Math.min(next.jobs, capacity)), capacity <= 0)
    }
  }

  /** Fails the reservations of a queue that takes no more items. Their senders reserve again after a pause. */
  refuseReservations(queue: OfferingQueue, error: MeshError): void {
    for (const reservation of [...queue.reservations]) {
      remove(reservation)
      reservation.call.fail(error)
    }
    if (queue.offered === 0) return
    for (const [flow, offers] of this.#offers) {
      for (const offer of offers) if (offer.queue === queue) this.#withdraw(flow, offer)
    }
  }

  #open(call: ServedCall, queues: readonly OfferingQueue[]): OpenReservation | undefined {
    try {
      if (!call.stream) throw new MeshError('ERR_MALFORMED', 'A reservation must ask for a stream.')
      if (queues.length === 0) throw new MeshError('ERR_STOPPED', `Agent "${call.target}" takes no such jobs here.`)
      if (queues[0]!.reservations.length >= MAX_RESERVATIONS) {
        throw new MeshError('ERR_LIMIT', `Agent "${call.target}" already has ${MAX_RESERVATIONS} reservations.`)
      }
      const { jobs } = parseReservation(call.message.data)
      const urgency = ['low', undefined, 'high', 'critical'].indexOf(urgencyOf(call.message)) - 1
      // A caller does not wait for the backlog of others. A single queued item may only be the answer to an offer.
      const hasTurn = queues[0]!.length > 1 && senderOf(call.message) !== '' && !queues[0]!.hasCaller(call)
      const overtakes = urgency > 0 || hasTurn ? 1 : queues[0]!.length + MAX_OVERTAKES
      return { call, jobs, urgency, queues, overtakes }
    } catch (error) {
      call.fail(error)
      return undefined
    }
  }

  #grant(reservation: OpenReservation, queue: OfferingQueue, slots: number, kept: boolean): void {
    const { call } = reservation
    remove(reservation)
    for (const { reservations } of reservation.queues) passTurn(reservations, reservation)
    try {
      call.part(queue.replyAttributes(call.message.type), slots)
    } catch (error) {
      call.fail(error)
    }
    if (call.finished) return
    const flow = flowOf(call)
    const withdraw = (): void => this.#withdraw(flow, offer)
    const offeredAt = this.#clock.monotonic()
    const movedAt = (): number => Math.min(offeredAt + MAX_OFFER_MS, this.#links.movedAt(call.peer))
    const timeout = OFFER_TIMEOUT_MS + (this.#links.roundTripTo(call.peer) ?? 0)
    const timer = afterStall(this.#clock, timeout, movedAt, withdraw)
    const offer: Offer = { call, queue, slots, kept, timer, offeredAt }
    call.onCancel = withdraw
    queue.offered += slots
    this.#offers.set(flow, [...(this.#offers.get(flow) ?? []), offer])
  }

  #withdraw(flow: string, offer: Offer): void {
    const others = this.#offers.get(flow)?.filter((other) => other !== offer) ?? []
    if (others.length === 0) this.#offers.delete(flow)
    else this.#offers.set(flow, others)
    offer.timer.cancel()
    offer.call.end()
    offer.queue.offered -= offer.slots
    offer.slots = 0
    this.offer(offer.queue)
  }
}

/** Identifies one sender's items of one pattern, type and urgency. A reservation has the attributes of its items. */
export function flowOf({ peer, target, message }: WorkItem): string {
  const pattern = message.guarantee?.job === undefined ? message.routing?.pattern : 'job'
  return `${peer}\0${pattern}\0${urgencyOf(message)}\0${target}\0${message.type}`
}

function sumOf(a: HandlerReport, b: HandlerReport): HandlerReport {
  const run = (a.run ?? -1) > (b.run ?? -1) ? a.run : b.run
  const slots = Math.min(Number.MAX_SAFE_INTEGER, a.slots + b.slots)
  return { held: a.held + b.held, slots, ...(run !== undefined && { run }), block: Math.max(a.block, b.block) }
}

/** Items that cannot move may keep the queue filled for good. They must not starve the items that wait elsewhere. */
function overdueAt({ length, offered, reservations }: OfferingQueue): OpenReservation | undefined {
  if (length === 0 || offered > 0) return undefined
  return reservations.find(({ overtakes, urgency }) => overtakes <= 0 && urgency === reservations[0]!.urgency)
}

/** Adds a reservation as the last of its urgency. */
function append(reservations: OpenReservation[], reservation: OpenReservation): void {
  reservations.splice(reservations.findLastIndex(({ urgency }) => urgency >= reservation.urgency) + 1, 0, reservation)
}

/** Moves the reservations of the node that was served behind the others, so that many callers gain it nothing. */
function passTurn(reservations: OpenReservation[], served: OpenReservation): void {
  const rank = ({ call, urgency }: OpenReservation): number =>
    Number(call.peer === served.call.peer && urgency === served.urgency)
  reservations.sort((a, b) => b.urgency - a.urgency || rank(a) - rank(b))
}

function remove(reservation: OpenReservation): void {
  for (const { reservations } of reservation.queues) {
    const index = reservations.indexOf(reservation)
    if (index >= 0) reservations.splice(index, 1)
  }
}
