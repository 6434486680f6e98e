/** Keeps the router in step with the membership view, and emits peer and agent events. */

import { propertyOf } from '../../protocols/errors.ts'
import { parseDurations, parseOperations } from '../../protocols/jobs/operations.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { sharedSet } from '../base/core/collections/shared-set.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { Entry, Member, MembershipEvent } from '../membership/core/types.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { Membership } from '../membership/types.ts'
import type { Router } from './core/router.ts'
import type { AgentChange, PeerEvent } from './events.ts'

/** An agent instance and its node, as listed by `node.agents()`. */
export interface AgentLocation {
  name: string
  instance: string
  peer: string
  /** The node's display name. */
  host: string
  region: string | undefined
  zone: string | undefined
  local: boolean
}

/** Decides which nodes may host which agent names. */
export interface Claims {
  mayHost(name: string, peer: string): boolean
  /** The negation of `mayHost`. It also reports the rejected claim. */
  refuses(name: string, peer: string, hasHandlers?: boolean): boolean
}

type MeasuredMembership = Membership & Pick<MembershipDriver, 'rtt' | 'settledRoundTrip' | 'distance' | 'onMeasured'>

/** `operations` are those of an instance that went down with its node, if it had announced them. */
type Emit = (event: AgentChange | PeerEvent, operations?: ReadonlySet<number>) => void

const PREFIX = 'agent/'
/** Maximum names whose last node is remembered. */
const MAX_LAST_PEERS = 10_000
/** How often membership is told which distances matter. */
const REFRESH_MS = 1_000

/** The key under which a node announces an instance of an agent. */
export function agentKey(name: string, instance: string): string {
  return `${PREFIX}${name}/${instance}`
}

export class RouteSync {
  readonly #membership: MeasuredMembership
  readonly #router: Router
  readonly #clock: Clock
  readonly #emit: Emit
  readonly #claims: Claims
  /** The last node of each name that has no instance, and when it lost that instance in monotonic ms. */
  readonly #lastPeers = new BoundedMap<string, { peer: string; at: number }>(MAX_LAST_PEERS)
  #timer: Timer | undefined

  constructor(membership: MeasuredMembership, router: Router, clock: Clock, emit: Emit, claims: Claims) {
    this.#claims = claims
    this.#membership = membership
    this.#router = router
    this.#clock = clock
    this.#emit = emit
    membership.subscribe((event) => this.#changed(event))
    membership.onMeasured = (peer) => this.#measure(peer)
    this.#refresh()
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** Adds or updates a local instance. `announcement` is the value of its membership entry. */
  localUp(name: string, instance: string, announcement: unknown): void {
    this.#add(name, instance, this.#membership.self.peer, announcement)
  }

  /** When a name that has no instance lost its last one, in monotonic ms. Undefined if it never had one. */
  vacatedAt(name: string): number | undefined {
    return this.#lastPeers.get(name)?.at
  }

  localDown(name: string, instance: string): void {
    const { peer } = this.#membership.self
    this.#router.remove(name, peer, instance)
    this.#down(name, instance, peer)
  }

  /** The known instances of one name, or of all names. */
  *locations(name: string | undefined, local: Iterable<{ name: string; instance: string }>): Iterable<AgentLocation> {
    const { self } = this.#membership
    for (const agent of local) {
      if (name !== undefined && agent.name !== name) continue
      yield { ...located(agent.name, agent.instance, self), local: true }
    }
    for (const member of this.#membership.members()) {
      for (const entry of member.entries.values()) {
        const agent = agentOf(entry)
        if (agent === undefined || (name !== undefined && agent.name !== name)) continue
        if (!this.#claims.mayHost(agent.name, member.record.peer)) continue
        yield { ...located(agent.name, agent.instance, member.record), local: false }
      }
    }
  }

  /** Counts the nodes that announce the name but are not authorized to host it. */
  unauthorizedHosts(name: string): number {
    const hosts = [...this.#membership.members()].filter(({ record, entries }) => {
      return !this.#claims.mayHost(name, record.peer) && entries.values().some((entry) => agentOf(entry)?.name === name)
    })
    return hosts.length
  }

  #changed(event: MembershipEvent): void {
    const { record } = event.member
    const { peer, name } = record
    switch (event.kind) {
      case 'member-up':
        this.#router.locate(record)
        this.#measure(peer)
        this.#emit({ kind: 'peer-joined', peer, name })
        break
      case 'member-down':
        this.#router.removePeer(peer)
        for (const entry of event.member.entries.values()) {
          const agent = agentOf(entry)
          if (agent !== undefined && this.#claims.mayHost(agent.name, peer)) {
            this.#down(agent.name, agent.instance, peer, parseOperations(entry.value))
          }
        }
        this.#emit({ kind: 'peer-left', peer, name, reason: event.reason })
        break
      case 'member-suspect':
        this.#emit({ kind: 'peer-suspect', peer, name })
        break
      case 'entry':
        this.#entry(event.member, event.entry)
        break
    }
  }

  #entry(member: Member, entry: Entry): void {
    if (entry.key === 'load') {
      if (isLoad(entry.value)) this.#router.locate(member.record).load = entry.value
      return
    }
    const agent = parse(entry.key)
    if (agent !== undefined) this.#settle(member, agent, entry.value)
  }

  /** Rechecks all announcements after the access rules have changed. */
  review(): void {
    for (const member of this.#membership.members()) {
      for (const entry of member.entries.values()) {
        const agent = agentOf(entry)
        if (agent !== undefined) this.#settle(member, agent, entry.value)
      }
    }
  }

  /** An unauthorized announcement is treated as absent. */
  #settle({ record }: Member, { name, instance }: { name: string; instance: string }, value: unknown): void {
    const { peer } = record
    const known = this.#router.group(name)?.member(peer, instance)
    if (known !== undefined && value === undefined) known.withdrawn = true
    if (value === undefined || this.#claims.refuses(name, peer, parseOperations(value)?.size !== 0)) {
      this.#router.remove(name, peer, instance)
      if (known) this.#down(name, instance, peer)
    } else {
      this.#router.locate(record).ephemeral = propertyOf(value, 'ephemeral') === true
      this.#add(name, instance, peer, value)
    }
  }

  #add(name: string, instance: string, peer: string, announcement: unknown): void {
    const known = this.#router.group(name)?.member(peer, instance) !== undefined
    const announced = parseOperations(announcement)
    const operations = announced && sharedSet(announced)
    const member = this.#router.add(name, peer, instance, coordinatedBy(announcement), true, operations)
    member.target.group.announceDurations(member, parseDurations(announcement))
    if (!known) this.#up(name, instance, peer)
  }

  #up(name: string, instance: string, peer: string): void {
    this.#emit({ kind: 'agent-up', name, instance, peer })
    const from = this.#lastPeers.get(name)?.peer
    if (from === undefined) return
    this.#lastPeers.delete(name)
    if (from !== peer) this.#emit({ kind: 'agent-moved', name, instance, peer, from })
  }

  #down(name: string, instance: string, peer: string, operations?: ReadonlySet<number>): void {
    this.#emit({ kind: 'agent-down', name, instance, peer }, operations)
    if (this.#router.has(name)) return
    this.#lastPeers.set(name, { peer, at: this.#clock.monotonic() })
  }

  #measure(peer: string): void {
    const settled = this.#membership.settledRoundTrip(peer)
    this.#router.measured(peer, settled, this.#membership.rtt(peer) ?? settled)
  }

  /** This also covers directory results, which are not members, and measurements that have expired. */
  #refresh(): void {
    for (const peer of this.#router.takeCandidates()) {
      this.#membership.distance(peer)
      this.#measure(peer)
    }
    this.#timer = this.#clock.after(this.#clock.align?.(REFRESH_MS) ?? REFRESH_MS, () => this.#refresh())
  }
}

/** The consensus group named in an announcement, if any. */
function coordinatedBy(value: unknown): string | undefined {
  const group = propertyOf(value, 'coordinated')
  return typeof group === 'string' ? group : undefined
}

/** Validates a peer's value, because NaN would make every cost comparison false. */
function isLoad(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= 1
}

function located(name: string, instance: string, record: Member['record']): Omit<AgentLocation, 'local'> {
  return { name, instance, peer: record.peer, host: record.name, region: record.region, zone: record.zone }
}

/** The instance that an entry announces, if any. */
export function agentOf(entry: Entry): { name: string; instance: string } | undefined {
  return entry.value === undefined ? undefined : parse(entry.key)
}

/** Names may hold slashes; instances do not. */
function parse(key: string): { name: string; instance: string } | undefined {
  if (!key.startsWith(PREFIX)) return undefined
  const slash = key.lastIndexOf('/')
  if (slash <= PREFIX.length) return undefined
  return { name: key.slice(PREFIX.length, slash), instance: key.slice(slash + 1) }
}
