/** The observer's knowledge of each node. All times are the observer's wall-clock ms, unless they are called monotonic. */

import { ControlType, MAX_INTERVAL_MS, ReportType } from '../../../protocols/monitoring/constants.ts'
import type { ControlReport, LogReport, MetricReport, Report } from '../../../protocols/monitoring/messages.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { sourceOf } from './recent-logs.ts'
import type { NodeState, NodeView } from './views.ts'

/** How long a departed node stays listed. */
const LINGER_MS = { failed: 600_000, left: 60_000 }
/** A node is silent after this many report intervals without a report. */
const MISSED_REPORTS = 3
/** A node that has never reported is silent after this long. */
const FIRST_REPORT_MS = MAX_INTERVAL_MS
const MAX_EVENTS = 200
const MAX_LOGS = 500
const MAX_LOG_SOURCES = 50

export type Identity = Pick<NodeView, 'peer' | 'name' | 'region' | 'zone'>

export interface Instant {
  readonly wall: number
  readonly monotonic: number
}

interface Entry {
  view: NodeView
  metrics: MetricReport | undefined
  /** The monotonic time at which the node becomes silent or, if it has departed, is forgotten. */
  deadline: number
}

/**
 * State machine of the node states in `NodeState`. Membership decides whether a node has departed, and reports decide
 * the state of a member.
 *
 * Invariant: only nodes that are `up`, `suspect`, `silent` or `failed` have metrics.
 */
export class MeshState {
  /** The peers that the observing node waits for. This is independent of their states. */
  readonly reconnecting: Set<string> = new Set()
  readonly #members = new Map<string, Entry>()
  readonly #departed = new BoundedMap<string, Entry>(MAX_TRACKED_PEERS)
  readonly #events: ControlReport[] = []
  readonly #logs = new BoundedMap<string, LogReport>(MAX_LOGS)
  readonly #latestLogs = new BoundedMap<string, LogReport>(MAX_LOG_SOURCES)

  nodes(): NodeView[] {
    return [...this.#members.values(), ...this.#departed.values()].map(({ view }) =>
      this.reconnecting.has(view.peer) ? { ...view, reconnecting: true } : view
    )
  }

  stateOf(peer: string): NodeState | undefined {
    return (this.#members.get(peer) ?? this.#departed.get(peer))?.view.state
  }

  /** The figures of a silent node are outdated, so they are left out. */
  metrics(): MetricReport[] {
    return [...this.#members.values()].flatMap(({ view, metrics }) => (view.state === 'silent' ? [] : (metrics ?? [])))
  }

  /** The last reports of the nodes in this state. They tell what ran there. */
  lastMetrics(state: 'silent' | 'failed'): MetricReport[] {
    const entries = state === 'failed' ? this.#departed.values() : this.#members.values()
    return [...entries].flatMap(({ view, metrics }) => (view.state === state ? (metrics ?? []) : []))
  }

  /** Newest first, like `logs`. */
  events(): ControlReport[] {
    return this.#events.toReversed()
  }

  /** The latest entry of each source takes precedence, so that a frequent warning cannot displace a rare one. */
  logs(limit: number = MAX_LOGS): LogReport[] {
    const newestFirst = (a: LogReport, b: LogReport): number => b.at - a.at
    const kept = new Set([...this.#latestLogs.values(), ...[...this.#logs.values()].sort(newestFirst)])
    return [...kept].slice(0, limit).sort(newestFirst)
  }

  added(identity: Identity, now: Instant): void {
    this.#departed.delete(identity.peer)
    const view: NodeView = { ...identity, state: 'connecting', since: now.wall }
    this.#members.set(identity.peer, { view, metrics: undefined, deadline: now.monotonic + FIRST_REPORT_MS })
  }

  /** Without `state`, the node is forgotten at once. */
  removed(peer: string, state: 'failed' | 'left' | undefined, now: Instant): void {
    const entry = this.#members.get(peer)
    this.#members.delete(peer)
    if (entry === undefined || state === undefined) return
    enter(entry, state, now)
    const metrics = state === 'failed' ? entry.metrics : undefined
    this.#departed.set(peer, { view: entry.view, metrics, deadline: now.monotonic + LINGER_MS[state] })
  }

  /** The node's next health report ends the suspicion. */
  suspected(peer: string, now: Instant): void {
    const entry = this.#members.get(peer)
    if (entry?.view.state === 'up') enter(entry, 'suspect', now)
  }

  denied(peer: string, now: Instant): void {
    const entry = this.#members.get(peer)
    if (entry === undefined) return
    enter(entry, 'forbidden', now)
    entry.metrics = undefined
    entry.deadline = Number.POSITIVE_INFINITY
  }

  /** Returns false for a log entry that has arrived before. Nodes repeat those after a reconnection. */
  reported(report: Report, now: Instant): boolean {
    const entry = this.#members.get(report.data.peer)
    switch (report.type) {
      case ReportType.health:
        if (entry === undefined) break
        enter(entry, 'up', now)
        entry.view = { ...entry.view, reportedAt: now.wall, health: report.data }
        entry.deadline = now.monotonic + MISSED_REPORTS * report.data.interval
        break
      case ReportType.metrics:
        if (entry !== undefined && Number.isFinite(entry.deadline)) entry.metrics = report.data
        break
      case ReportType.log: {
        const key = `${sourceOf(report.data)}\n${report.data.at}`
        if (this.#logs.has(key)) return false
        this.#logs.set(key, report.data)
        this.#latestLogs.touch(sourceOf(report.data), report.data)
        break
      }
      case ControlType.join:
      case ControlType.leave:
      case ControlType.placed:
      case ControlType.moving:
      case ControlType.moved:
        if (this.#events.push(report.data) > MAX_EVENTS) this.#events.shift()
        break
      default:
    }
    return true
  }

  /** Other data from the node is arriving, so a missing report is not yet silence. */
  postpone(peer: string, now: Instant): void {
    const entry = this.#members.get(peer)
    const interval = entry?.view.health?.interval ?? FIRST_REPORT_MS
    if (entry !== undefined) entry.deadline = Math.max(entry.deadline, now.monotonic + MISSED_REPORTS * interval)
  }

  /** Applies the deadlines. Returns whether anything changed. */
  tick(now: Instant): boolean {
    let changed = false
    for (const entry of this.#members.values()) {
      if (now.monotonic < entry.deadline || entry.view.state === 'silent') continue
      enter(entry, 'silent', now)
      changed = true
    }
    for (const [peer, { deadline }] of this.#departed) {
      if (now.monotonic >= deadline && !this.reconnecting.has(peer)) changed = this.#departed.delete(peer)
    }
    return changed
  }
}

/** Replaces the view, because earlier snapshots share it. */
function enter(entry: Entry, state: NodeState, now: Instant): void {
  if (entry.view.state !== state) entry.view = { ...entry.view, state, since: now.wall }
}
