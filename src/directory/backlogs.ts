/** Finds the names that hosts have yet to store in the DHT. */

import { BACKLOG_KEY, PROVIDER_LIFETIME } from '../../protocols/directory/constants.ts'
import {
  BACKLOGS,
  type BacklogMessage,
  decodeBacklog,
  encodeBacklog,
  Kind,
  MAX_HOSTS
} from '../../protocols/directory/inquiry.ts'
import { MeshError } from '../../protocols/errors.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import { sleep } from '../base/deadline.ts'
import { Limiter } from '../base/limiter.ts'
import { PendingCalls } from '../links/pending-calls.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import { Anchor, type Reply } from './anchor.ts'
import type { DirectoryAnnouncer } from './announcer.ts'
import type { DirectoryInit } from './types.ts'

type Answer = Extract<BacklogMessage, { kind: 'answer' }>

/** After one round of announcements, every backlog from before the join has ended. */
const INHERIT_FOR_MS = PROVIDER_LIFETIME / 2
/** The delay before a lookup is repeated, and the first delay before a joining node asks again for a list. */
export const RETRY_MS = 500
const MAX_RETRY_MS = 8_000
const ANSWER_TIMEOUT_MS = 5_000
const MAX_CONCURRENT_HOSTS = 16

/**
 * A host has a backlog while one of its names is not in the DHT, and says so in a membership entry. A whole view shows
 * all such hosts, so a crowded node asks its anchor. A node whose view fills up remembers those that it evicts, and a node
 * without an anchor inherits them from a neighbour. The list therefore survives when no view is whole any more.
 */
export class Backlogs implements LinkHandler {
  readonly protocol = BACKLOGS
  readonly lanes = ['normal'] as const
  readonly anchor: Anchor
  readonly #c: DirectoryInit
  readonly #own: Pick<DirectoryAnnouncer, 'provides' | 'hasBacklog' | 'isStopped'>
  readonly #calls: PendingCalls<Link, Answer>
  /** The addresses of hosts that the view may lack. A host stays until it denies a backlog or cannot be dialled. */
  readonly #remembered = new BoundedMap<string, readonly string[]>(MAX_TRACKED_PEERS)
  #hasInherited = false
  #pruning: Promise<unknown> | undefined

  constructor(components: DirectoryInit, own: DirectoryAnnouncer) {
    this.#c = components
    this.#own = own
    this.#calls = new PendingCalls(components.clock)
    this.anchor = new Anchor(components, (peer, wantsList) => this.#inquire(peer, wantsList))
    components.links.register(this)
    components.membership.subscribe((event) => {
      const { record, entries } = event.member
      if (event.kind === 'member-down' && event.reason === 'evicted' && entries.has(BACKLOG_KEY))
        this.#remembered.set(record.peer, record.addresses)
    })
    // This fails only if the node stops before it has joined.
    this.#inherit().catch(() => {})
  }

  /** Learns the hosts with a backlog. Returns false if there are too many, or if a node that may know more has not answered. */
  async refresh(): Promise<boolean> {
    const isListed = !this.#c.membership.crowded || (await this.anchor.consult(true))
    this.#hasInherited ||= isListed && this.#c.membership.isJoined
    return isListed
  }

  /** An inquiry without a name requests the peer's list. No host provides the empty name, so that one gets only the referrals. */
  async #inquire(peer: string, wantsList: boolean): Promise<Reply> {
    const { hosts, referrals } = await this.#call(peer, wantsList ? undefined : '')
    const isListed = hosts !== undefined && hosts.length < MAX_HOSTS
    for (const [host, addresses] of isListed ? hosts : [])
      if (host !== this.#c.host.peer) this.#remembered.set(host, addresses)
    return { isWhole: referrals[0]?.[0] === peer, referrals, isComplete: isListed || !wantsList }
  }

  /** Calls `found` for each host with a backlog that provides the name. Returns false if a connected host has not answered. */
  async search(name: string, found: (peer: string) => void, hosts = this.#hostsToAsk()): Promise<boolean> {
    const { host } = this.#c
    const ask = async (peer: string, addresses: readonly string[]): Promise<boolean> => {
      try {
        host.learn(peer, addresses)
        await host.dial(peer, { detour: true })
        const { provides, hasBacklog } = await this.#call(peer, name)
        if (provides) found(peer)
        if (!hasBacklog) this.#remembered.delete(peer)
      } catch {
        if (host.isConnected(peer)) return false
        this.#remembered.delete(peer)
      }
      return true
    }
    const limiter = new Limiter(MAX_CONCURRENT_HOSTS)
    return (await Promise.all(Array.from(hosts, (each) => limiter.run(() => ask(...each))))).every(Boolean)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeBacklog(kind, body)
    if (message.kind === 'answer') this.#calls.get(link, message.id)?.resolve(message)
    else this.#answer(link, message.id, message.name)
  }

  #answer(link: Link, id: number, name: string | undefined): void {
    const hosts = name === undefined && this.#hasInherited ? [...this.#hosts()].slice(0, MAX_HOSTS) : undefined
    const provides = name !== undefined && this.#own.provides(name)
    send(link, {
      kind: 'answer',
      id,
      provides,
      hasBacklog: this.#own.hasBacklog,
      hosts,
      referrals: this.anchor.referrals()
    })
    if (hosts === undefined) return
    // A node that makes no lookups would otherwise go on naming hosts that have finished.
    this.#pruning ??= this.search('', () => {}, new Map(this.#remembered)).then(() => (this.#pruning = undefined))
  }

  busy(link: Link): boolean {
    return this.#calls.has(link)
  }

  closed(link: Link): void {
    this.#calls.fail(link, () => new MeshError('ERR_LINK_CLOSED', 'The link closed before the node answered.'))
  }

  /** Fetches the initial list of hosts. A founder needs none, because the hosts that join it announce before they are ready. */
  async #inherit(): Promise<void> {
    const { membership, clock } = this.#c
    await membership.whenJoined({ timeout: Number.POSITIVE_INFINITY })
    const until = clock.monotonic() + INHERIT_FOR_MS
    for (let delay = RETRY_MS; !this.#hasInherited && !this.#own.isStopped; delay = Math.min(2 * delay, MAX_RETRY_MS)) {
      if (membership.isFounder || clock.monotonic() >= until || (await this.refresh())) break
      await sleep(clock, delay)
    }
    this.#hasInherited = true
  }

  /** A whole view has the names of its members, however many of those are still announcing. */
  #hostsToAsk(): Map<string, readonly string[]> {
    return this.#c.membership.crowded ? this.#hosts() : new Map()
  }

  #hosts(): Map<string, readonly string[]> {
    const hosts = new Map(this.#remembered)
    for (const { record, entries } of this.#c.membership.members())
      if (entries.has(BACKLOG_KEY)) hosts.set(record.peer, record.addresses)
    return hosts
  }

  async #call(peer: string, name: string | undefined): Promise<Answer> {
    const link = this.#c.links.to(peer, BACKLOGS, 'normal')
    const { id, promise } = this.#calls.add(link, undefined, { timeout: ANSWER_TIMEOUT_MS, link })
    send(link, { kind: 'inquiry', id, name })
    return promise
  }
}

function send(link: Link, message: BacklogMessage): void {
  link.sendInOrder(Kind[message.kind], encodeBacklog(message))
}
