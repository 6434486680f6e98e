/** Link handler for `protocols/consensus`: carries this node's client calls and serves those of peers. */

import {
  decodeAnswers,
  decodeCalls,
  decodeCancel,
  encodeCalls,
  encodeCancel
} from '../../../protocols/consensus/codec.ts'
import { CONSENSUS, Kind, MAX_WAITING } from '../../../protocols/consensus/constants.ts'
import type { Answer, Call } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { IdTable } from '../../base/core/collections/id-table.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import type { Lane, Link, LinkHandler, Links } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { Replica } from '../replica/replica.ts'
import { GroupClient, type GroupClientComponents } from './group-client.ts'
import { PeerRequester } from './peer-requester.ts'
import type { PendingRequest } from './pending-request.ts'
import { ConsensusServer, type Requester } from './server.ts'

export interface ConsensusDriverComponents {
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  readonly links: Links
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
  readonly lanes: readonly Lane[] = ['normal', 'bulk']
  readonly counted = new Set<number>([Kind.call, Kind.answer])
  readonly #components: ConsensusDriverComponents
  readonly #server: ConsensusServer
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
    this.#own = { peer: self, full: false, answer: (answer) => this.#answered(self, answer), open: new Map() }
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
    { wire = group, unavailable }: ClientOptions = {}
  ): GroupClient {
    const { self, clock, rng, membership, claimants } = this.#components
    this.#server.open(group, replica, wire)
    const client = new GroupClient({
      group,
      self,
      clock,
      rng,
      members,
      replica,
      isAlive: (peer) => membership.member(peer) !== undefined,
      outdatedPeer: () => this.#components.links.outdatedPeer?.(),
      claimants: () => claimants(group),
      unavailable,
      send: (peer, _, calls) => this.#send(peer, wire, calls),
      cancel: (peer, call) => this.#cancel(peer, call),
      number: () => this.#next++,
      register: (ask) => this.#asks.add(ask),
      settled: (ask) => this.#asks.delete(ask.number)
    })
    this.#clients.set(group, client)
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
    if ((kind === Kind.answer) !== (link.direction === 'outbound')) {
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
        for (const answer of decodeAnswers(new Uint8Array(body))) this.#answered(link.peer, answer)
        link.consumed(body.length)
        break
      case Kind.cancel: {
        const asker = this.#askers.get(link)
        for (const id of decodeCancel(body)) if (asker !== undefined && forget(asker, id)) asker.waiting--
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
    if (link.direction === 'outbound') this.#lost(link.peer)
  }

  busy(link: Link): boolean {
    return this.#asks.values().some(({ peer }) => peer === link.peer)
  }

  #send(peer: string, group: string, calls: readonly Call[]): void {
    if (peer === this.#components.self) {
      for (const call of calls) this.#server.take(group, call, this.#own)
      return
    }
    for (const lane of this.lanes) {
      const some = calls.filter(({ op }) => laneOf(op) === lane)
      if (some.length > 0) this.#link(peer, lane).send(Kind.call, encodeCalls({ group, calls: some }), true)
    }
  }

  /** Only long polls are worth cancelling. */
  #cancel(peer: string, { id, op }: Call): void {
    if (op !== 'await' && op !== 'follow') return
    if (peer === this.#components.self) {
      forget(this.#own, id)
      return
    }
    try {
      this.#link(peer, laneOf(op)).send(Kind.cancel, encodeCancel([id]), false)
    } catch (error) {
      // The poll will time out on the replica.
      if (!(error instanceof MeshError)) throw error
    }
  }

  #link(peer: string, lane: Lane): Link {
    return this.#components.links.to(peer, CONSENSUS, lane)
  }

  #answered(peer: string, answer: Answer): void {
    const ask = this.#asks.get(answer.id)
    if (ask === undefined || !ask.peers.includes(peer)) return
    if ('code' in answer) {
      ask.route.failed(ask, peer, answer)
      return
    }
    // Accept chunks only from the replica of the latest attempt.
    if (answer.rest > 0 && ask.peer !== peer) return
    const whole = ask.part(answer, this.#components.clock.monotonic())
    if (whole === undefined) return
    ask.route.answered(ask, peer)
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

/** Log reads use the bulk lane, so that they do not delay other calls. */
function laneOf(op: Call['op']): Lane {
  return op === 'follow' ? 'bulk' : 'normal'
}

/** Cancels a long poll. Returns whether it was open. */
function forget({ open }: Requester, id: number): boolean {
  open.get(id)?.()
  return open.delete(id)
}
