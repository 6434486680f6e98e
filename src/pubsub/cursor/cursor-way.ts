/** The cursor way: every publication is appended to the log, and at-least-once readers are served from there. */

import { MeshError } from '../../../protocols/errors.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import { decodeAcks, decodeAsks } from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { Timer } from '../../base/ports.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { Link } from '../../links/types.ts'
import type { Publication } from '../common/publication.ts'
import type { Memory } from '../common/types.ts'
import type { CursorDeletion } from '../core/interest.ts'
import type { PeerListener } from '../interest/interest-view.ts'
import type { Blocker, FrameHandlers, Way, WaySender } from '../way.ts'
import type { Cursor, CursorOwner } from './core/cursor.ts'
import { Cursors, type CursorsComponents } from './cursors.ts'
import { isDurable } from './durable-cursors.ts'
import { Push } from './push.ts'

export interface CursorWayComponents extends Omit<CursorsComponents, 'flushLive'> {
  /** Ends a queue group's wait for a member with the pattern. Returns whether it was waiting. */
  deleteQueue(peer: string, queue: string, pattern: string): boolean
}

/** The cursors that match a topic. A totally ordered publication is logged only for the `queues`. */
interface LogRoute {
  readonly all: readonly Cursor[]
  readonly queues: readonly Cursor[]
}

export class CursorWay implements Way {
  readonly cursors: Cursors
  readonly push: Push
  /** `append` must come first on a route, because the others need the sequence number. */
  readonly append: WaySender<LogRoute>
  readonly local: WaySender<LogRoute>
  readonly controlFrames: FrameHandlers = {
    [FRAME.acks]: ({ peer }, body) => this.cursors.acknowledged(peer, decodeAcks(body)),
    [FRAME.asks]: ({ peer }, body) => this.cursors.asked(peer, decodeAsks(body))
  }
  readonly peers: PeerListener = {
    cursor: (peer, id, interest) => {
      if (interest === undefined) return this.cursors.unsubscribe(peer, id)
      const known = this.cursors.senders.get(peer)?.cursors.get(id)
      // Only a host of the agent can hold its replicated position.
      const mayHold = interest.kind !== 'replicated' || this.#c.admission.hosts(peer, interest.agent)
      if (known === undefined) this.cursors.subscribe(id, { ...interest, peer, ...(!mayHold && { kind: 'log' }) })
    },
    closedSubscription: (subscription) => this.cursors.park(subscription),
    cursorDeleted: (peer, deletion) => void this.#delete(peer, deletion),
    down: (peer, mayReturn) => {
      const { clock, limits, routes } = this.#c
      routes.invalidate()
      const forget = (): void => this.#forget(peer)
      if (!mayReturn || !this.cursors.senders.has(peer)) forget()
      else this.#expiries.set(peer, clock.after(Math.max(limits.retention, limits.resumeTimeout), forget))
    },
    gone: (peer) => this.#abandonWatches(peer),
    joining: (peer, incarnation) => {
      const sender = this.cursors.senders.get(peer)
      this.#c.routes.invalidate()
      if (sender?.incarnation !== incarnation) return this.#forget(peer)
      this.#expiries.get(peer)?.cancel()
      this.#expiries.delete(peer)
      sender.returned()
    },
    absence: (peer) => {
      this.#c.routes.invalidate()
      if (this.cursors.isReachable(peer)) this.cursors.senders.get(peer)?.reached()
    },
    rulesChanged: () => this.#dropForbidden()
  }
  /** The cursors of a dead peer stay for a while, because it may only be cut off. */
  readonly #expiries = new Map<string, Timer>()
  readonly #c: CursorWayComponents
  /** Publications for local cursors. A filter may publish, and its publication must not overtake the current one. */
  readonly #delivering: [cursors: readonly Cursor[], publication: Publication, time: number][] = []

  constructor(components: CursorWayComponents) {
    this.#c = components
    this.cursors = new Cursors({ ...components, flushLive: () => this.push.flush() })
    this.push = new Push(components, this.cursors)
    const { log, table, isCounted } = this.cursors
    const routeOf = (all: readonly Cursor[]): LogRoute => ({ all, queues: all.filter(({ owner }) => owner.queue) })
    this.append = {
      name: 'log',
      // A later subscription may ask for any topic, so the log is on every route.
      targets: (topic) => routeOf(table.match(topic)),
      serves: ({ all }) => all.some(this.cursors.isPresent),
      refusal: () => log.failure,
      canTake: (route, publication) => !log.full && this.#blocker(route, publication) === undefined,
      blocker: (route, publication) => this.#describe(this.#blocker(route, publication)),
      add: (route, publication) => {
        const { topic, rest, head, size } = publication
        const sequence = (publication.sequence = log.newest + 1)
        // The append may evict, so the cursors come first.
        table.hold(readersOf(route, publication), sequence, size + topic.length)
        log.append(topic, rest, head)
      }
    }
    this.local = {
      name: 'local-cursors',
      targets: (topic) => {
        const local = table.match(topic).filter(({ local }) => local)
        return local.length > 0 ? routeOf(local) : undefined
      },
      canTake: () => true,
      add: (route, publication) => this.#deliver(readersOf(route, publication), publication),
      subscribers: ({ all }) => all.filter(isCounted).length,
      explain: ({ all }, { local }) => {
        const subscribers = all.filter(isCounted).length
        const reason = 'the subscription is on this node'
        if (subscribers > 0)
          local.push({ peer: components.self, path: 'local', reason, subscribers, delivery: 'at-least-once' })
      }
    }
  }

  open(memory: Memory): Promise<void> {
    return this.cursors.open(memory)
  }

  /** The log gives up the entries of the idle cursors before it makes a publisher wait. */
  #blocker(route: LogRoute, publication: Publication): Cursor | undefined {
    const { table } = this.cursors
    if (route.all.length === 0) return undefined
    const cursors = readersOf(route, publication)
    const size = publication.size + publication.topic.length
    if (table.blocker(cursors, size, publication.isFromHandler) === undefined) return undefined
    for (const cursor of table.holding) if (cursor.isIdle) table.unpin(cursor)
    return table.blocker(cursors, size, publication.isFromHandler)
  }

  #describe(cursor: Cursor | undefined): Blocker | undefined {
    if (cursor === undefined) return undefined
    const { clock, membership } = this.#c
    const { owner, state, movedAt } = cursor
    const { peer, agent, name, queue } = owner
    const pattern = cursor.patterns.values().next().value ?? owner.pattern
    const host = JSON.stringify(membership.member(peer)?.record.name ?? peer)
    const what =
      queue !== undefined
        ? `the queue group ${JSON.stringify(queue)}`
        : `the subscription ${name ? `${JSON.stringify(name)} ` : ''}of agent ${JSON.stringify(agent)} to "${pattern}" on ${host}`
    const flags =
      queue === undefined
        ? `--agent ${shellWord(agent)} --name ${shellWord(name ?? '')}`
        : `--queue ${shellWord(queue)}`
    const deletion = `delete its position and lose its backlog: phoenix positions delete ${shellWord(pattern)} ${flags}`
    const remedy =
      queue !== undefined
        ? `Start or add members. If it has none, you can ${deletion}`
        : state === 'parked'
          ? `Start it again, or ${deletion}`
          : 'Check that its handler or loop is running, or publish more slowly.'
    // An outage ends by itself, with the node's return or with the end of its cursor.
    const isInOutage = state !== 'parked' && !this.cursors.isReachable(peer)
    return {
      movedAt: isInOutage ? clock.monotonic() : movedAt,
      cause: `The publication log is full, because ${what} has not read it. ${remedy}`,
      details: queue === undefined ? { peer, agent, name, pattern } : { queue, pattern }
    }
  }

  #deliver(cursors: readonly Cursor[], publication: Publication): void {
    const { cursors: all } = this
    const pending = this.#delivering
    publication.keep()
    for (const cursor of cursors) if (all.isCounted(cursor)) publication.local++
    if (pending.push([cursors, publication, all.log.time]) > 1) return
    for (const [readers, { sequence, topic, rest, head }, time] of pending) {
      for (const cursor of readers) {
        if (cursor.local === undefined || cursor.sent >= sequence) continue
        if (cursor.state === 'live') all.deliver(cursor, sequence, time, topic, rest, head)
        else all.senderOf(cursor).missed(cursor)
      }
    }
    pending.length = 0
  }

  /** A durable cursor is deleted, because its subscription could hold the log without ever reading it. */
  #dropForbidden(): void {
    const { self, admission } = this.#c
    for (const { peer, cursors } of this.cursors.senders.values()) {
      for (const { id, owner } of peer === self ? [] : cursors.values()) {
        if (admission.mayRead(peer, owner.pattern)) continue
        this.cursors.unsubscribe(peer, id)
        this.cursors.delete(owner, () => true)
      }
    }
  }

  #abandonWatches(peer: string): void {
    for (const cursor of this.cursors.senders.get(peer)?.cursors.values() ?? [])
      this.cursors.abandonWatches(cursor, 'missed')
  }

  #forget(peer: string): void {
    this.#abandonWatches(peer)
    this.#expiries.get(peer)?.cancel()
    this.#expiries.delete(peer)
    for (const id of this.cursors.senders.get(peer)?.cursors.keys() ?? []) this.cursors.unsubscribe(peer, id)
  }

  /** Deletes a position from the logs of all reachable nodes. Resolves with whether this node's log had it. */
  async deleteEverywhere(deletion: CursorDeletion): Promise<boolean> {
    const { self, announcer } = this.#c
    const isFound = this.#delete(self, deletion)
    await announcer.addBriefly({ deleted: deletion })
    return isFound
  }

  /** Deletes the parked cursors that `peer` names and may delete. Returns whether there was one. */
  #delete(peer: string, deletion: CursorDeletion): boolean {
    if (deletion.queue !== undefined) return this.#c.deleteQueue(peer, deletion.queue, deletion.pattern)
    const { admission, self } = this.#c
    const mayDelete = (owner: CursorOwner): boolean =>
      owner.peer === peer ||
      peer === self ||
      admission.allows('admin', peer, self) ||
      (owner.kind === 'replicated' && admission.hosts(peer, owner.agent))
    return this.cursors.delete(deletion, mayDelete)
  }

  linkWritable(): void {
    for (const sender of this.cursors.senders.values()) sender.schedule()
  }

  linkClosed({ peer, direction }: Link): void {
    if (direction === 'outbound') this.cursors.senders.get(peer)?.unlinked()
  }

  /** Whether causally ordered publications have yet to be delivered on the peer. */
  retains(peer: string): boolean {
    return this.push.unflushed(peer) > 0 || this.cursors.senders.get(peer)?.frames.hasStamps === true
  }

  /** The lowest causal sequence number that is still on its way to the peer, or Infinity. */
  unreceived(peer: string): number {
    const sent = this.cursors.senders.get(peer)?.frames.unreceived ?? Number.POSITIVE_INFINITY
    return Math.min(sent, this.push.unflushed(peer) || Number.POSITIVE_INFINITY)
  }

  /** Resolves once the latest publication and the cursors that need it are on disk. Rejects with `ERR_STORAGE`. */
  async synced(): Promise<void> {
    await Promise.all([this.cursors.log.synced(), this.cursors.records?.created()])
  }

  /** Throws `ERR_NO_DATA_DIR`. */
  checkDurable(): void {
    if (this.cursors.log.durable) return
    const message = 'A durable publication requires a node with a dataDir.'
    throw new MeshError('ERR_NO_DATA_DIR', message, { details: { key: 'durable' } })
  }

  /** What the reachable subscribers have yet to get. They take it at once when they hear that this node is stopping. */
  drain(): number {
    const { cursors } = this
    const isBeginning = !cursors.isEnding
    cursors.isEnding = true
    cursors.checkJoin()
    let left = 0
    for (const sender of cursors.senders.values()) {
      if (sender.peer === this.#c.self) continue
      const isAbsent = !cursors.isReachable(sender.peer)
      for (const cursor of sender.cursors.values()) {
        const isWaiting =
          cursor.received < cursor.last || (!cursors.log.durable && isDurable(cursor.owner) && cursor.hasBacklog)
        if (isBeginning && isWaiting) sender.notify(cursor)
        if (!isAbsent && !cursor.isIdle) left += cursor.unsent + Number(isWaiting || cursor.state === 'unplaced')
      }
      if (!isAbsent) left += sender.pending + sender.unacknowledged.size
    }
    return left
  }

  /** Counts the entries that a closed or remote subscription needs, and that end with this process. */
  unsent(): number {
    const { log, table } = this.cursors
    const kept = log.durable ? (log.failure ? log.written : log.newest) : 0
    // A subscription on this node counts its own backlog, unless it relies on a log that cannot be written.
    const holding = table.holding
      .values()
      .filter(({ owner, local, isIdle }) => !isIdle && !owner.queue && (!local || (isDurable(owner) && log.failure)))
    const lacking = [...holding].filter(
      ({ owner, received, last }) => last > kept && (isDurable(owner) || received < last)
    )
    return lacking.reduce((most, { messages }) => Math.max(most, messages), 0)
  }

  stop(): Promise<void> {
    for (const timer of this.#expiries.values()) timer.cancel()
    return this.cursors.stop()
  }
}

function readersOf({ all, queues }: LogRoute, { isForQueues }: Publication): readonly Cursor[] {
  return isForQueues ? queues : all
}
