/** The replicated state of the holds that providers have asked for with a 429. */

import { EACH_TENANT } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Estimate, HoldSelector, Selector } from '../../../../protocols/replicated-jobs/messages.ts'
import { reservedBy } from './amounts.ts'

/** How often a tenant's hold lets one call through. Its quota may have been raised, or the header may be wrong. */
const PROBE_MS = 60_000
/** The same for a hold on all tenants, most of which the provider has not refused. */
const WIDE_PROBE_MS = 1_000
/** This many tenants that are refused in a row suggest a common key. */
const WIDENING_TENANTS = 3
const MAX_HOLDS = 65_536
/** The delayed jobs that one hold remembers. */
const MAX_JOBS = 4_096
/** With more holds than this, only some changes delete the expired ones. */
const SWEEP_INTERVAL = 256

/** What refuses the calls. `agent` is undefined if all agents share it, and `provider` is empty for a plain step. */
export interface Source {
  readonly agent: string | undefined
  readonly resource: string
  readonly provider: string
}

/** A job whose own retry waits for the `Retry-After`. Its row may have been reused since. */
export interface DelayedJob {
  readonly row: number
  readonly sequence: number
  readonly until: number
}

/** `tenant` is `'*'` for all tenants, and empty for the jobs without one. Times are ms since 1970. */
export interface Hold extends Source {
  readonly key: string
  readonly tenant: string
  readonly since: number
  readonly until: number
  /** When the next call may pass. */
  probeAt: number
  readonly jobs: readonly DelayedJob[]
}

/** The call that a provider has answered. */
interface Answered {
  readonly tenant: string
  readonly grantedAt: number
}

/**
 * Circuit breakers for the steps that use a resource. A hold belongs to one source and one tenant, and a second hold
 * covers all tenants once several were refused in a row. A hold ends at its time, or when a later call returns.
 *
 * Invariant: only commands change it, and an expired hold has no effect.
 */
export class HoldTable {
  readonly all: Map<string, Hold> = new Map()
  /** By source, the last tenants that have got a new hold since a call returned. */
  readonly streaks: Map<string, readonly string[]> = new Map()

  /** The holds that apply to a step. */
  on({ agent, tenant }: { agent: string; tenant: string }, estimate: Estimate, now: number): Hold[] {
    const { provider = '' } = estimate
    return (this.all.size === 0 ? [] : reservedBy(estimate))
      .flatMap(([resource]) => [agent, undefined].map((agent) => ({ agent, resource, provider })))
      .flatMap((source) => [tenant, EACH_TENANT].flatMap((held) => this.#get(source, held, now) ?? []))
  }

  /** Lets one call through as the probe of these holds. Returns false if one of them has none due. */
  pass(holds: readonly Hold[], now: number): boolean {
    if (holds.some(({ probeAt }) => probeAt > now)) return false
    for (const hold of holds) hold.probeAt = nextProbe(hold.tenant, now)
    return true
  }

  /** The provider has refused a call of this job until `job.until`. */
  refused(source: Source, { tenant, grantedAt }: Answered, job: DelayedJob, now: number): void {
    if (this.all.size < SWEEP_INTERVAL || this.all.size % SWEEP_INTERVAL === 0) this.#sweep(now)
    // An agent that has holds makes room with its own oldest.
    if (this.all.size >= MAX_HOLDS)
      this.#delete([this.all.values().find(({ agent }) => agent === source.agent) ?? this.all.values().next().value!])
    const known = this.#get(source, tenant, now)
    // A probe has the provider's latest word, whereas calls that were refused together have no order.
    const until = known === undefined || grantedAt > known.since ? job.until : Math.max(known.until, job.until)
    const jobs = [...(known?.jobs.filter(({ sequence }) => sequence !== job.sequence) ?? []), job].slice(-MAX_JOBS)
    this.put({ ...source, tenant, since: now, until, probeAt: nextProbe(tenant, now), jobs })
    if (known === undefined) this.#widen(source, tenant, now)
  }

  #widen(source: Source, tenant: string, now: number): void {
    const tenants = [...new Set([...(this.streaks.get(keyOf(source)) ?? []), tenant])].slice(-WIDENING_TENANTS)
    const ends = tenants.flatMap((one) => this.#get(source, one, now)?.until ?? [])
    this.streaks.set(keyOf(source), tenants)
    if (ends.length < WIDENING_TENANTS) return
    const probeAt = nextProbe(EACH_TENANT, now)
    this.put({ ...source, tenant: EACH_TENANT, since: now, until: Math.min(...ends), probeAt, jobs: [] })
  }

  /** Returns the holds that this success ends. A call from before a hold says nothing about it. */
  returned(source: Source, { tenant, grantedAt }: Answered, now: number): Hold[] {
    if (this.all.size === 0) return []
    this.streaks.delete(keyOf(source))
    const holds = [tenant, EACH_TENANT].flatMap((held) => this.#get(source, held, now) ?? [])
    return this.#delete(holds.filter(({ since }) => grantedAt > since))
  }

  /** Returns the holds that it has ended. */
  lift({ agent, tenant = EACH_TENANT, resource, withShared }: HoldSelector, now: number): Hold[] {
    const isCovered = (hold: Hold): boolean =>
      (hold.agent === (agent ?? hold.agent) || (hold.agent === undefined && withShared === true)) &&
      hold.resource === (resource ?? hold.resource) &&
      (tenant === EACH_TENANT || hold.tenant === tenant)
    return this.#delete(this.active(now).filter(isCovered))
  }

  active(now: number): Hold[] {
    return [...this.all.values().filter(({ until }) => until > now)]
  }

  /** Returns the holds that it has ended. */
  deleteScope({ agent, resource }: Selector): Hold[] {
    return this.#delete([...this.all.values().filter((hold) => hold.agent === agent && hold.resource === resource)])
  }

  put(hold: Omit<Hold, 'key'>): void {
    const key = keyOf(hold) + hold.tenant
    this.all.set(key, { ...hold, key })
  }

  /** In version 3, a hold covers all tenants and has no probes. */
  holdAll(source: Source, end: number, now: number): void {
    this.#sweep(now)
    const until = Math.max(end, this.#get(source, EACH_TENANT, now)?.until ?? 0)
    this.put({ ...source, tenant: EACH_TENANT, since: 0, until, probeAt: until, jobs: [] })
  }

  /** The holds of version 3 get probes. */
  upgrade(now: number): void {
    for (const hold of this.all.values()) this.put({ ...hold, since: now, probeAt: nextProbe(hold.tenant, now) })
  }

  #get(source: Source, tenant: string, now: number): Hold | undefined {
    const hold = this.all.get(keyOf(source) + tenant)
    return hold !== undefined && hold.until > now ? hold : undefined
  }

  #delete(holds: Hold[]): Hold[] {
    for (const { key } of holds) this.all.delete(key)
    return holds
  }

  #sweep(now: number): void {
    this.#delete([...this.all.values().filter(({ until }) => until <= now)])
    const sources = new Set(this.all.values().map(keyOf))
    for (const key of this.streaks.keys()) if (!sources.has(key)) this.streaks.delete(key)
  }
}

function keyOf({ agent = '', resource, provider }: Source): string {
  return JSON.stringify([agent, resource, provider])
}

function nextProbe(tenant: string, now: number): number {
  return now + (tenant === EACH_TENANT ? WIDE_PROBE_MS : PROBE_MS)
}
