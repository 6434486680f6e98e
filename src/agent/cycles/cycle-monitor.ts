/** Drives the cycle detector: describes the waiting handlers, exchanges reports and emits `send-cycle`. */

import type { MeshError } from '../../../protocols/errors.ts'
import { decodeReport, encodeReport } from '../../../protocols/waits/codec.ts'
import { MAX_REPORT_BYTES, WAITS_KEY } from '../../../protocols/waits/constants.ts'
import type { Hash, Wait, WaitingHandler, WaitingRun, WaitReport } from '../../../protocols/waits/messages.ts'
import { hashText } from '../../base/core/hash.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { ActiveCall, ActiveHandlers } from '../active-handlers.ts'
import { ReceiveContext } from '../context.ts'
import type { AgentEvent } from '../events.ts'
import type { AgentRegistry } from '../host/registry.ts'
import { CycleDetector } from './core/cycle-detector.ts'
import type { Instance } from './core/wait-graph.ts'
import { type HandlerSend, longWaitsOf, SendTracker } from './send-tracker.ts'

const CHECK_INTERVAL_MS = 500
/** A run's younger waits are left out of the report until older ones end. */
const MAX_WAITS_PER_RUN = 32

type Run = ReceiveContext | ActiveCall
type LongWaits = ReadonlyMap<Run, readonly HandlerSend[]>

export interface CycleMonitorComponents {
  readonly self: string
  readonly clock: Clock
  readonly membership: Pick<Membership, 'members' | 'set' | 'delete'>
  readonly handling: ActiveHandlers
  readonly registry: AgentRegistry
  instancesOf(agent: string): readonly Instance[]
  emit(event: AgentEvent): void
}

/** Checks periodically while a running handler has a pending send. It has no timer otherwise. */
export class CycleMonitor {
  readonly sends: SendTracker = new SendTracker(() => this.#schedule())
  readonly #components: CycleMonitorComponents
  readonly #detector: CycleDetector
  /** Decoded entries. An invalid one is cached as undefined. */
  readonly #decoded = new WeakMap<Uint8Array, WaitReport | undefined>()
  #announced: Uint8Array | undefined
  #timer: Timer | undefined

  constructor(components: CycleMonitorComponents) {
    this.#components = components
    this.#detector = new CycleDetector(components.self)
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #schedule(): void {
    const { clock, handling } = this.#components
    if (this.#timer !== undefined || handling.stopped) return
    this.#timer = clock.after(CHECK_INTERVAL_MS, () => {
      this.#timer = undefined
      if (!handling.stopped) this.#check()
    })
  }

  #check(): void {
    const { clock, handling, instancesOf, emit } = this.#components
    const now = clock.monotonic()
    const runs = handling.all()
    const waits = new Map<Run, HandlerSend[]>()
    const hosted = new Map<string, boolean>()
    const isHosted = (agent: string): boolean =>
      hosted.get(agent) ?? hosted.set(agent, instancesOf(agent).length > 0).get(agent)!
    this.sends.refill()
    for (const run of runs) {
      if (!run.watched?.size && run.unwatched === undefined) continue
      this.#schedule()
      // An agent without instances is in no cycle, and its name may be invalid.
      const long = longWaitsOf(run, now).filter(({ template }) => isHosted(template.name))
      if (long.length > 0) waits.set(run, long.slice(0, MAX_WAITS_PER_RUN))
    }
    if (waits.size === 0) {
      this.#announce(undefined)
      return
    }
    const handlersOf = (agents: ReadonlySet<string>): WaitingHandler[] => this.#handlersOf(agents, runs, waits)
    const observation = { edges: edgesOf(waits), handlersOf, reports: this.#reports(), instancesOf }
    const { report, warnings } = this.#detector.observe(observation, now)
    this.#announce(encodeWithinLimit(report))
    for (const { agents, keyed } of warnings) emit({ kind: 'send-cycle', agent: agents[0]!, agents, keyed })
  }

  #handlersOf(agents: ReadonlySet<string>, runs: readonly Run[], waits: LongWaits): WaitingHandler[] {
    const { registry, self } = this.#components
    const byOwner = Map.groupBy(runs, ({ owner }) => owner)
    const described: WaitingHandler[] = []
    for (const { name: agent, instance, inbox } of registry) {
      if (!agents.has(agent)) continue
      const handlers = inbox.handlers()
      for (const { request, type, queue } of handlers) {
        const all = byOwner.get(queue) ?? []
        const waiting = all.filter((run) => waits.has(run))
        if (waiting.length === 0) continue
        const siblings = handlers.filter((other) => other.request === request && other.type !== undefined)
        described.push({
          agent,
          instance,
          request,
          type: optionalHash(type),
          except: type === undefined ? siblings.map((other) => hashText(other.type!)) : [],
          full: queue.saturated && waiting.length === all.length,
          runs: waiting.map((run) => describeRun(run, waits.get(run)!, self))
        })
      }
    }
    return described
  }

  #reports(): Map<string, WaitReport> {
    const reports = new Map<string, WaitReport>()
    for (const { record, entries } of this.#components.membership.members()) {
      const bytes = entries.get(WAITS_KEY)?.value
      if (!(bytes instanceof Uint8Array)) continue
      if (!this.#decoded.has(bytes)) this.#decoded.set(bytes, tryDecode(bytes))
      const report = this.#decoded.get(bytes)
      if (report !== undefined) reports.set(record.peer, report)
    }
    return reports
  }

  #announce(bytes: Uint8Array | undefined): void {
    const { membership } = this.#components
    const before = this.#announced
    if (before === bytes || (before && bytes && Buffer.compare(before, bytes) === 0)) return
    try {
      if (bytes === undefined) membership.delete(WAITS_KEY)
      else membership.set(WAITS_KEY, bytes)
      this.#announced = bytes
    } catch (error) {
      // This node's entries have reached their limit. Cycles within the node are still found.
      if ((error as MeshError).code !== 'ERR_LIMIT') throw error
    }
  }
}

/** Sorted, so that the report changes only when the set of edges does. */
function edgesOf(waits: LongWaits): [from: string, to: string][] {
  const edges = new Set<string>()
  for (const [{ owner }, sends] of waits)
    for (const { template } of sends) edges.add(`${owner!.agent}\0${template.name}`)
  return [...edges].sort().map((edge) => edge.split('\0') as [string, string])
}

function describeRun(run: Run, sends: readonly HandlerSend[], self: string): WaitingRun {
  const { source, id, routing: { key, peer, instance } = {} } = run.message
  const holdsOrder = key !== undefined && run instanceof ReceiveContext && !run.settled
  return {
    id: hashOf(source, id),
    key: optionalHash(key),
    order: holdsOrder ? hashOf(run.inbound.peer, run.inbound.target, peer, instance, key) : null,
    waits: sends.map((send) => describeWait(send, self))
  }
}

function describeWait({ template, draft, key }: HandlerSend, self: string): Wait {
  const { name: agent, peer, instance, attributes } = template
  const request = attributes.routing?.pattern !== 'point-to-point'
  return {
    agent,
    request,
    type: hashText(attributes.type),
    id: hashOf(attributes.source, draft?.idText),
    key: optionalHash(key),
    order: key === undefined || request ? null : hashOf(self, agent, peer, instance, key),
    peer: optionalHash(peer),
    instance: optionalHash(instance)
  }
}

function hashOf(...parts: (string | undefined)[]): Hash {
  return hashText(parts.join('\0'))
}

function optionalHash(text: string | undefined): Hash | null {
  return text === undefined ? null : hashText(text)
}

function tryDecode(bytes: Uint8Array): WaitReport | undefined {
  try {
    return decodeReport(bytes)
  } catch {
    return undefined
  }
}

/** Drops the younger waits of each run, then handlers, then the rest. That can hide a deadlock, but not invent one. */
function encodeWithinLimit(report: WaitReport): Uint8Array {
  const half = <T>(items: readonly T[]): T[] => items.slice(0, items.length >> 1)
  let { edges, handlers, cycles } = report
  for (let waits = MAX_WAITS_PER_RUN / 2; ; waits >>= 1) {
    const bytes = encodeReport({ edges, handlers, cycles })
    if (bytes.length <= MAX_REPORT_BYTES) return bytes
    if (waits > 0) handlers = handlers.map((handler) => withOldestWaits(handler, waits))
    else if (handlers.length > 0) handlers = half(handlers)
    else [edges, cycles] = [half(edges), half(cycles)]
  }
}

function withOldestWaits(handler: WaitingHandler, count: number): WaitingHandler {
  return { ...handler, runs: handler.runs.map((run) => ({ ...run, waits: run.waits.slice(0, count) })) }
}
