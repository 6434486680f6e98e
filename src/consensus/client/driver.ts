/** Link handler for `protocols/consensus`: carries this node's client calls and serves those of peers. */

import {
  decodeAnswers,
  decodeCalls,
  decodeCancel,
  decodeGroupProgress,
  decodeProgressQuery,
  encodeCalls,
  encodeCancel,
  encodeGroupProgress,
  encodeProgressQuery
} from '../../../protocols/consensus/codec.ts'
import { CONSENSUS, Kind, MAX_WAITING } from '../../../protocols/consensus/constants.ts'
import type { Answer, Call } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { IdTable } from '../../base/core/collections/id-table.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import type { Lane, Link, LinkHandler, Links, WindowSizing } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { Replica } from '../replica/replica.ts'
import { CallLanes } from './call-lanes.ts'
import { GroupClient, type GroupClientComponents } from './group-client.ts'
import type { LeaseExpirer } from './lease-expirer.ts'
import { PeerRequester } from './peer-requester.ts'
import type { PendingRequest } from './pending-request.ts'
import { ConsensusServer, type Requester } from './server.ts'

export interface ConsensusDriverComponents {
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  readonly links: Links & Pick<WindowSizing, 'roundTripTo'>
  readonly membership: Pick<Membership, 'subscribe' | 'member'>
  /** The authorized peers that announce themselves as members of the group. */
  claimants(group: string): readonly string[]
  /** Returns an error if the peer may not make the call. By default all calls are allowed. */
  readonly refusal?: ((peer: string, group: string, call: Call) => MeshError | undefined) | undefined
}

export interface ClientOptions {
  /** The group's name in frames, if it differs. */
  readonly wire?: string | undefined
  /** Explains a timeout better than the client can. */
  readonly unavailable?: GroupClientComponents['unavailable']
}

export class ConsensusDriver implements LinkHandler {
  readonly protocol = CONSENSUS
  readonly lanes: readonly Lane[] = ['control', 'normal', 'bulk']
  readonly counted = new Set<number>([Kind.call, Kind.answer])
  readonly #components: ConsensusDriverComponents
  readonly #server: ConsensusServer
  readonly #callLanes: CallLanes
  /** By the group's name in frames. */
  readonly #clients = new Map<string, GroupClient>()
  /** This node's unanswered requests. */
  readonly #asks: IdTable<PendingRequest>
  readonly #askers = new Map<Link, PeerRequester>()
  readonly #own: Requester
  readonly #leave: () => void
  #next = 1

  constructor(components: ConsensusDriverComponents) {
    this.#components = components
    const { self, clock, rng, links, membership } = components
    this.#server = new ConsensusServer(self, clock, components.refusal)
    this.#asks = new IdTable(Buffer.from(rng.bytes(4)).readInt32LE())
    this.#callLanes = new CallLanes(links, (id) => this.#asks.get(id) !== undefined)
    this.#own = { peer: self, full: false, answer: (answer) => this.#answered(undefined, answer), open: new Map() }
    this.#leave = membership.subscribe((event) => {
      if (event.kind === 'member-down') this.#lost(event.member.record.peer)
    })
    links.register(this)
  }

  /** Starts serving the replica and returns a client for its group. */
  open(
    group: string,
    members: GroupClientComponents['members'],
    replica: Replica,
    leases: LeaseExpirer,
    { wire = group, unavailable }: ClientOptions = {}
  ): GroupClient {
    const { self, clock, rng, membership, claimants } = this.#components
    this.#server.open(group, replica, wire, leases)
    const client = new GroupClient({
      group,
      self,
      clock,
      rng,
      members,
      replica,
      isAlive: (peer) => membership.member(peer) !== undefined,
      claimants: () => claimants(group),
      unavailable,
      transport: {
        send: (peer, asks) => this.#send(peer, wire, asks),
        cancel: (ask) => this.#cancel(ask),
        queryProgress: (ask) => this.#queryProgress(ask, wire),
        roundTripTo: (peer) => this.#components.links.roundTripTo(peer) ?? 0
      },
      number: () => this.#next++,
      register: (ask) => this.#asks.add(ask),
      settled: (ask) => this.#asks.delete(ask.number)
    })
    this.#clients.set(wire, client)
    return client
  }

  stop(): void {
    this.#leave()
    const stopped = new MeshError('ERR_STOPPED', 'the node is stopped')
    for (const client of this.#clients.values()) client.close(stopped)
    this.#server.stop()
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    if ((kind === Kind.answer || kind === Kind.progress) !== (link.direction === 'outbound')) {
      throw new MeshError('ERR_PROTOCOL', `Consensus frame of kind ${kind} arrived in the wrong direction.`)
    }
    switch (kind) {
      case Kind.call: {
        // Copy, because the calls outlive the frame's buffer.
        const { group, calls } = decodeCalls(new Uint8Array(body))
        link.consumed(body.length)
        const asker = this.#askerOf(link)
        for (const call of calls) this.#take(group, call, asker)
        break
      }
      case Kind.answer:
        for (const answer of decodeAnswers(new Uint8Array(body))) this.#answered(link, answer)
        link.consumed(body.length)
        break
      case Kind.cancel: {
        const asker = this.#askers.get(link)
        for (const id of decodeCancel(body)) if (asker !== undefined && forget(asker, id)) asker.waiting--
        break
      }
      case Kind.progressQuery:
        this.#reportProgress(link, decodeProgressQuery(body).group)
        break
      case Kind.progress: {
        const progress = decodeGroupProgress(body)
        this.#clients.get(progress.group)?.progressed(link.peer, progress)
        break
      }
      default:
        throw new MeshError('ERR_PROTOCOL', `consensus frame of unknown kind ${kind}`)
    }
  }

  closed(link: Link): void {
    const asker = this.#askers.get(link)
    this.#askers.delete(link)
    asker?.close()
    if (link.direction === 'inbound') return
    let hadCalls = false
    for (const ask of this.#asks.values()) if (ask.endTransmission(link)) hadCalls = true
    if (hadCalls || link.lane !== 'control') this.#lost(link.peer)
  }

  busy(link: Link): boolean {
    return this.#asks.values().some(({ peer }) => peer === link.peer)
  }

  #send(peer: string, group: string, all: readonly PendingRequest[]): void {
    const asks = all.filter((ask) => ask.attempts === 1 || !this.#isAtReplica(ask))
    if (peer === this.#components.self) {
      for (const ask of asks) {
        ask.transmitted(peer)
        this.#server.take(group, ask.call, this.#own)
      }
      return
    }
    const byLane = this.#callLanes.split(peer, asks)
    for (const lane of this.lanes) {
      const some = byLane[lane]
      if (some === undefined) continue
      const link = this.#link(peer, lane)
      link.send(Kind.call, encodeCalls({ group, calls: some.map(({ call }) => call) }), true)
      const transfer = link.progress.mark()
      for (const ask of some) ask.transmitted(peer, link, transfer)
    }
  }

  /** A replica answers every call, so a call is not sent again while its link lives. */
  #isAtReplica({ current }: PendingRequest): boolean {
    if (current === undefined) return false
    return current.link === undefined || current.link === this.#link(current.peer, current.link.lane)
  }

  /** Only long polls are worth cancelling. If that fails, the poll times out on the replica. */
  #cancel({ call: { id, op }, transmissions }: PendingRequest): void {
    if (op !== 'await' && op !== 'follow') return
    for (const { link } of transmissions) {
      if (link === undefined) forget(this.#own, id)
      else tryLink(() => link.send(Kind.cancel, encodeCancel([id]), false))
    }
  }

  #queryProgress({ current }: PendingRequest, group: string): void {
    if (current === undefined) return
    const { peer, link } = current
    if (link === undefined) {
      const progress = this.#server.progressOf(group)
      if (progress !== undefined) this.#clients.get(group)?.progressed(peer, progress)
    } else {
      tryLink(() => this.#link(peer, 'control').send(Kind.progressQuery, encodeProgressQuery({ group }), false))
    }
  }

  /** Answers only a peer with a pending call, which has passed the access rules. */
  #reportProgress(link: Link, group: string): void {
    const progress = this.#server.progressOf(group)
    if (progress !== undefined && this.#askers.values().some(({ peer, waiting }) => peer === link.peer && waiting > 0))
      link.send(Kind.progress, encodeGroupProgress({ group, ...progress }), false)
  }

  #link(peer: string, lane: Lane): Link {
    return this.#components.links.to(peer, CONSENSUS, lane)
  }

  /** `link` is undefined for the local replica. */
  #answered(link: Link | undefined, answer: Answer): void {
    const ask = this.#asks.get(answer.id)
    const transmission = ask?.transmissions.find((sent) => sent.link === link)
    if (ask === undefined || transmission === undefined) return
    const { peer } = transmission
    if ('code' in answer) {
      ask.endTransmission(link)
      ask.route.failed(ask, peer, answer)
      return
    }
    const now = this.#components.clock.monotonic()
    const whole = ask.part(answer, now, transmission)
    if (whole === undefined) return
    ask.route.answered(ask, peer, now)
    ask.resolve(whole)
  }

  #lost(peer: string): void {
    for (const client of this.#clients.values()) client.lost(peer)
  }

  #askerOf(link: Link): PeerRequester {
    let asker = this.#askers.get(link)
    if (asker === undefined) this.#askers.set(link, (asker = new PeerRequester(link)))
    return asker
  }

  #take(group: string, call: Call, asker: PeerRequester): void {
    if (++asker.waiting <= MAX_WAITING) {
      this.#server.take(group, call, asker)
      return
    }
    const message = `More than ${MAX_WAITING} calls from this peer are pending.`
    asker.answer({ id: call.id, code: 'ERR_QUEUE_FULL', message, leader: undefined, members: undefined })
  }
}

/** Ignores a link that is closed or cannot be opened. */
function tryLink(send: () => void): void {
  try {
    send()
  } catch (error) {
    if (!(error instanceof MeshError)) throw error
  }
}

/** Cancels a long poll. Returns whether it was open. */
function forget({ open }: Requester, id: number): boolean {
  open.get(id)?.()
  return open.delete(id)
}
