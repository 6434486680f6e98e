import { MeshError } from '../../../protocols/errors.ts'
import { ControlType, ReportType } from '../../../protocols/monitoring/constants.ts'
import type { ControlReport, Operation, Report, SpanReport } from '../../../protocols/monitoring/messages.ts'
import { type WaitBounds, withDeadline } from '../../base/deadline.ts'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import type { Timer } from '../../base/ports.ts'
import type { Jobs } from '../../jobs/types.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { Link, Links } from '../../links/types.ts'
import type { MemberRecord, MembershipEvent } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { RouteSync } from '../../routing/route-sync.ts'
import { SpanBuffer } from '../../telemetry/core/span-buffer.ts'
import { type Instant, MeshState } from '../core/mesh-state.ts'
import { snapshotOf } from '../core/snapshot.ts'
import type { MeshSnapshot } from '../core/views.ts'
import { type OperationComponents, perform } from '../reporter/operations.ts'
import type { Reporter, Watcher } from '../reporter/reporter.ts'
import { JobRecords } from './job-records.ts'
import { CALL_TIMEOUT_MS, type CallResult, NodeClient } from './node-client.ts'

const TICK_MS = 500
/** How long `answered` waits for the slowest node. */
const FIRST_ANSWERS_MS = 1_000
/** Spans in each tier of the buffer, and in one trace. */
const MAX_SPANS = 5_000
const MAX_TRACE_SPANS = 1_000
const LEAVE_REASONS = { left: 'left', dead: 'failed', replaced: 'restarted' } as const

export type ReportListener = (report: Report) => void

export interface CollectorComponents extends OperationComponents {
  links: Links & Pick<LinkTable, 'reconnections'>
  membership: Membership
  routeSync: Pick<RouteSync, 'locations'>
  registry: Iterable<{ name: string; instance: string }>
  reporter: Reporter
  replicatedJobs(): Pick<Jobs, 'get'>
}

/** Watches every node in the membership view, including this one, and feeds their reports to a `MeshState`. */
export class Collector implements Watcher {
  readonly state = new MeshState()
  readonly spans = new SpanBuffer<SpanReport>(MAX_SPANS, MAX_TRACE_SPANS)
  readonly records: JobRecords
  /** Called whenever the snapshot or the spans change. */
  readonly changeListeners = new Set<() => void>()
  stopped = false
  readonly #components: CollectorComponents
  readonly #clients = new Map<string, NodeClient>()
  readonly #listeners = new Set<ReportListener>()
  readonly #answered = Promise.withResolvers<void>()
  readonly #unanswered = new Set<string>()
  readonly #ticks: PeriodicCheck
  #firstAnswers: Timer | undefined
  #unsubscribers: (() => void)[] = []
  #snapshot: MeshSnapshot | undefined

  constructor(components: CollectorComponents) {
    this.#components = components
    this.records = new JobRecords(components.replicatedJobs, components.clock)
    this.#ticks = new PeriodicCheck(components.clock, TICK_MS, () => this.#tick())
  }

  /** Resolves once the nodes that were known at the start have answered, or after a second. */
  get answered(): Promise<void> {
    return this.#answered.promise
  }

  start(): void {
    const { membership, reporter, clock, links } = this.#components
    this.#unsubscribers = [
      membership.subscribe((event) => this.#onMembership(event)),
      links.reconnections.onChange(({ peer }) => this.#setReconnecting(peer, links.reconnections.isReconnecting(peer)))
    ]
    this.#add(membership.self)
    for (const { record } of membership.members()) this.#add(record)
    for (const { peer } of this.state.nodes()) this.#unanswered.add(peer)
    for (const peer of links.reconnections.peers()) this.#addReconnecting(peer)
    this.#firstAnswers = clock.after(FIRST_ANSWERS_MS, this.#answered.resolve)
    this.#ticks.start()
    reporter.watch(this)
  }

  stop(): void {
    if (this.stopped) return
    this.stopped = true
    for (const unsubscribe of this.#unsubscribers) unsubscribe()
    this.#ticks.stop()
    this.#firstAnswers?.cancel()
    this.#answered.resolve()
    this.#components.reporter.unwatch(this)
    for (const client of this.#clients.values()) client.stop(new MeshError('ERR_STOPPED', 'The observer is closed.'))
    this.#clients.clear()
  }

  /** Returns a function that removes the listener and tells whether it was still there. */
  onReport(listener: ReportListener): () => boolean {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  snapshot(): MeshSnapshot {
    const { routeSync, registry, membership, host, clock } = this.#components
    const head = { at: clock.now(), observer: host.peer, partial: membership.crowded }
    this.#snapshot ??= snapshotOf(this.state, routeSync.locations(undefined, registry), head)
    return this.#snapshot
  }

  /** The peer IDs of all members, including this node. */
  peers(): string[] {
    return [this.#components.host.peer, ...this.#clients.keys()]
  }

  async call(peer: string, operation: Operation, wait: WaitBounds): Promise<CallResult> {
    const { host, clock } = this.#components
    if (peer === host.peer) {
      const items: unknown[] = []
      const performed = perform(this.#components, operation, (item) => items.push(item))
      return {
        items,
        value: await withDeadline(performed, clock, { ...wait, timeout: wait.timeout ?? CALL_TIMEOUT_MS })
      }
    }
    const client = this.#clients.get(peer)
    if (client === undefined) throw new MeshError('ERR_PEER_UNREACHABLE', `Node ${peer} is not a member of the mesh.`)
    return client.call(operation, wait)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    this.#clients.get(link.peer)?.frame(link, kind, body)
  }

  closed(link: Link, error: Error | undefined): void {
    this.#clients.get(link.peer)?.closed(link, error)
  }

  /** Receives this node's own reports. */
  send(reports: readonly Report[]): void {
    for (const report of reports) this.#reported(report)
  }

  /** A report that was delayed must not reopen a span. */
  addSpan(span: SpanReport): void {
    const known = this.spans.find(span.traceId, span.spanId)
    if (known !== undefined && (known.peer !== span.peer || !known.running)) return
    this.spans.add(span)
    if (span.error !== undefined) this.spans.pin(span.traceId)
  }

  #add({ peer, name, region, zone }: MemberRecord): void {
    const { host, links, clock } = this.#components
    this.state.added({ peer, name, region, zone }, this.#now())
    if (peer === host.peer) return
    const client = new NodeClient(peer, {
      links,
      clock,
      reported: (report) => this.#reported(report),
      denied: () => {
        this.state.denied(peer, this.#now())
        this.#heard(peer)
        this.#changed()
      }
    })
    this.#clients.set(peer, client)
    client.renew(clock.monotonic())
  }

  /** The peer may have been declared dead before the observation began. */
  #addReconnecting(peer: string): void {
    const member = this.#components.membership.member(peer)
    if (member?.state === 'dead') {
      const { name, region, zone } = member.record
      this.state.added({ peer, name, region, zone }, this.#now())
      this.state.removed(peer, 'failed', this.#now())
    }
    this.#setReconnecting(peer, true)
  }

  #setReconnecting(peer: string, isReconnecting: boolean): void {
    if (isReconnecting) this.state.reconnecting.add(peer)
    else this.state.reconnecting.delete(peer)
    this.#changed()
  }

  #onMembership(event: MembershipEvent): void {
    const { peer, name, region, zone } = event.member.record
    const now = this.#now()
    if (event.kind === 'member-up') {
      this.#add(event.member.record)
      this.#control({ type: ControlType.join, at: now.wall, peer, name, region, zone })
    } else if (event.kind === 'member-down') {
      const reason = event.reason === 'evicted' ? undefined : LEAVE_REASONS[event.reason]
      this.#clients.get(peer)?.stop(new MeshError('ERR_PEER_UNREACHABLE', `Node ${peer} has left the mesh.`))
      this.#clients.delete(peer)
      this.state.removed(peer, reason === 'restarted' ? 'left' : reason, now)
      this.#heard(peer)
      if (reason !== undefined) this.#control({ type: ControlType.leave, at: now.wall, peer, name, reason })
    } else if (event.kind === 'member-suspect') this.state.suspected(peer, now)
    this.#changed()
  }

  #control(data: ControlReport): void {
    this.#reported({ type: data.type, data })
  }

  #reported(report: Report): void {
    if (!this.state.reported(report, this.#now())) return
    if (report.type === ReportType.span) this.addSpan(report.data)
    if (report.type === ReportType.metrics) this.#heard(report.data.peer)
    this.#changed()
    for (const listener of [...this.#listeners]) listener(report)
  }

  #heard(peer: string): void {
    if (this.#unanswered.delete(peer) && this.#unanswered.size === 0) this.#answered.resolve()
  }

  #tick(): void {
    const now = this.#now()
    this.#components.reporter.watch(this)
    for (const [peer, client] of this.#clients) {
      client.renew(now.monotonic)
      if (client.isReceiving) this.state.postpone(peer, now)
    }
    if (this.state.tick(now)) this.#changed()
  }

  #changed(): void {
    this.#snapshot = undefined
    for (const listener of this.changeListeners) listener()
  }

  #now(): Instant {
    const { clock } = this.#components
    return { wall: clock.now(), monotonic: clock.monotonic() }
  }
}
