/** Finds the names that hosts have yet to store in the DHT. */

import { BACKLOG_KEY, NEED_KEY } from '../../protocols/directory/constants.ts'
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
import type { DirectoryAnnouncer } from './announcer.ts'
import type { DirectoryInit } from './types.ts'

type Answer = Extract<BacklogMessage, { kind: 'answer' }>

/** How long, and at which interval, a node asks again while it does not know every backlog. */
export const RETRY_FOR_MS = 10_000
export const RETRY_MS = 500
const ANSWER_TIMEOUT_MS = 5_000
const ASKED_MEMBERS = 3
const MAX_CONCURRENT_HOSTS = 16

/**
 * A host has a backlog while one of its names is not in the DHT, and says so in a membership entry. A whole view shows
 * all such hosts. A node whose view fills up remembers those that it evicts, and a node that joins with a crowded view
 * inherits them from a member. The list therefore survives when no view is whole any more.
 */
export class Backlogs implements LinkHandler {
  readonly protocol = BACKLOGS
  readonly lanes = ['normal'] as const
  readonly #c: DirectoryInit
  readonly #own: Pick<DirectoryAnnouncer, 'provides' | 'hasBacklog'>
  readonly #calls: PendingCalls<Link, Answer>
  /** The addresses of hosts that the view may lack. A host stays until it denies a backlog or cannot be dialled. */
  readonly #remembered = new BoundedMap<string, readonly string[]>(MAX_TRACKED_PEERS)
  #hasInherited = false
  #pruning: Promise<unknown> | undefined

  constructor(components: DirectoryInit, own: DirectoryAnnouncer) {
    this.#c = components
    this.#own = own
    this.#calls = new PendingCalls(components.clock)
    components.links.register(this)
    components.membership.subscribe((event) => {
      const { record, entries } = event.member
      if (event.kind === 'member-down' && event.reason === 'evicted' && entries.has(BACKLOG_KEY))
        this.#remembered.set(record.peer, record.addresses)
    })
    // This fails only if the node stops before it has joined.
    this.#inherit().catch(() => {})
  }

  /** Learns the hosts with a backlog from a connected member. Returns false if there are too many, or no member knows. */
  async refresh(): Promise<boolean> {
    const { membership, host } = this.#c
    if (!membership.crowded) return true
    const connected = [...membership.members()].filter(({ record }) => host.isConnected(record.peer))
    const whole = connected.filter(({ entries }) => !entries.has(NEED_KEY))
    const lists = (whole.length > 0 ? whole : connected)
      .slice(0, ASKED_MEMBERS)
      .map(async ({ record }) => (await this.#call(record.peer, undefined)).hosts ?? Promise.reject())
    const hosts = await Promise.any(lists).catch(() => undefined)
    if (hosts === undefined || hosts.length === MAX_HOSTS) return false
    for (const [peer, addresses] of hosts) if (peer !== host.peer) this.#remembered.set(peer, addresses)
    return true
  }

  /** Calls `found` for each host with a backlog that provides the name. Returns false if a connected host has not answered. */
  async search(name: string, found: (peer: string) => void, hosts = this.#hosts()): Promise<boolean> {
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
    send(link, { kind: 'answer', id, provides, hasBacklog: this.#own.hasBacklog, hosts })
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

  /** Nodes that found a mesh with crowded views have no member to inherit from, so the wait is bounded. */
  async #inherit(): Promise<void> {
    const { membership, clock } = this.#c
    await membership.whenJoined({ timeout: Number.POSITIVE_INFINITY })
    const until = clock.monotonic() + RETRY_FOR_MS
    while (!(await this.refresh()) && clock.monotonic() < until) await sleep(clock, RETRY_MS)
    this.#hasInherited = true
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
