/** Drives the cycle detector: describes the waiting handlers, exchanges reports and acts on deadlocks. */

import type { MeshError } from '../../../protocols/errors.ts'
import { decodeReport, encodeReport } from '../../../protocols/waits/codec.ts'
import { MAX_REPORT_BYTES, WAITS_KEY } from '../../../protocols/waits/constants.ts'
import type { Hash, Wait, WaitingHandler, WaitingRun, WaitReport } from '../../../protocols/waits/messages.ts'
import { hashText } from '../../base/core/hash.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Membership } from '../../membership/types.ts'
import type { ReceiptLog } from '../../messaging/outgoing/receipt.ts'
import type { AgentEvent } from '../events.ts'
import type { ActiveCall, ActiveHandlers } from '../handlers/active-handlers.ts'
import { ReceiveContext } from '../handlers/context.ts'
import type { AgentRegistry } from '../host/registry.ts'
import { CycleDetector } from './core/cycle-detector.ts'
import type { Instance } from './core/wait-graph.ts'
import { type HandlerSend, type HandlerWait, type JobWait, longWaitsOf, SendTracker } from './send-tracker.ts'

const CHECK_INTERVAL_MS = 500
/** A run's younger waits are left out of the report until older ones end. */
const MAX_WAITS_PER_RUN = 32
/** The parents that have given up their slots. There may be thousands, and leaving one out cannot invent a deadlock. */
const MAX_IDLE_RUNS = 64

type Run = ReceiveContext | ActiveCall
type LongWaits = ReadonlyMap<Run, readonly HandlerWait[]>

export interface CycleMonitorComponents {
  readonly self: string
  readonly clock: Clock
  readonly membership: Pick<Membership, 'members' | 'set' | 'delete'>
  readonly handling: ActiveHandlers
  readonly registry: AgentRegistry
  readonly receipts: ReceiptLog
  instancesOf(agent: string): readonly Instance[]
  emit(event: AgentEvent): void
}

/** Checks periodically while a running handler has a pending send. It has no timer otherwise. */
export class CycleMonitor {
  readonly sends: SendTracker
  readonly #components: CycleMonitorComponents
  readonly #detector: CycleDetector
  /** Decoded entries. An invalid one is cached as undefined. */
  readonly #decoded = new WeakMap<Uint8Array, WaitReport | undefined>()
  #announced: Uint8Array | undefined
  #timer: Timer | undefined

  constructor(components: CycleMonitorComponents) {
    this.#components = components
    this.sends = new SendTracker(components.receipts, () => this.#schedule())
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
    const waits = new Map<Run, HandlerWait[]>()
    const hosted = new Map<string, boolean>()
    const isHosted = (agent: string): boolean =>
      hosted.get(agent) ?? hosted.set(agent, instancesOf(agent).length > 0).get(agent)!
    let idleRuns = 0
    this.sends.refill()
    for (const run of runs) {
      if (!run.watched?.size && run.unwatched === undefined) continue
      this.#schedule()
      if (run.job?.slot?.isReleased && ++idleRuns > MAX_IDLE_RUNS) continue
      // An agent without instances is in no cycle, and its name may be invalid.
      const long = longWaitsOf(run, now).filter((wait) => isHosted(wait.agent) && !isUnknownJob(wait))
      if (long.length > 0) waits.set(run, long.slice(0, MAX_WAITS_PER_RUN))
    }
    if (waits.size === 0) {
      this.#announce(undefined)
      return
    }
    const resolvable = new Map<Wait, HandlerSend>()
    const describe = (wait: HandlerWait): Wait => {
      if ('job' in wait) return describeJob(wait)
      const described = describeSend(wait, this.#components.self)
      if (wait.resolveEarly !== undefined && wait.draft !== undefined) resolvable.set(described, wait)
      return described
    }
    const handlersOf = (agents: ReadonlySet<string>): WaitingHandler[] =>
      this.#handlersOf(agents, runs, waits, describe)
    const sentAt = (wait: Wait): number | undefined => resolvable.get(wait)?.draft?.ms
    const observation = { edges: edgesOf(waits), handlersOf, reports: this.#reports(), instancesOf, sentAt }
    const { report, warnings, resolve } = this.#detector.observe(observation, now)
    this.#announce(encodeWithinLimit(report))
    for (const wait of resolve) resolvable.get(wait)!.resolveEarly?.()
    for (const { agents, keyed, resolved } of warnings)
      emit({ kind: 'send-cycle', agent: agents[0]!, agents, keyed, resolved })
  }

  #handlersOf(
    agents: ReadonlySet<string>,
    runs: readonly Run[],
    waits: LongWaits,
    describe: (wait: HandlerWait) => Wait
  ): WaitingHandler[] {
    const byOwner = Map.groupBy(runs, ({ owner }) => owner)
    const described: WaitingHandler[] = []
    for (const { name: agent, instance, inbox } of this.#components.registry) {
      if (!agents.has(agent)) continue
      // This is the order in which a replicated job prefers them.
      const handlers = inbox.handlers().sort((a, b) => Number(a.type === undefined) - Number(b.type === undefined))
      const withWaits = handlers.filter(({ queue }) => byOwner.get(queue)?.some((run) => waits.has(run)))
      for (const { request, type, queue } of handlers) {
        // A handler without waits is listed if a job of its type could be mistaken for a job of one with waits.
        if (!withWaits.some((other) => other.type === undefined || other.type === type)) continue
        const all = byOwner.get(queue) ?? []
        const waiting = all.filter((run) => waits.has(run))
        const siblings = handlers.filter((other) => other.request === request && other.type !== undefined)
        described.push({
          agent,
          instance,
          request,
          type: optionalHash(type),
          except: type === undefined ? siblings.map((other) => hashText(other.type!)) : [],
          full: queue.saturated && waiting.length === all.length && !all.some((run) => run.job?.steps?.willWait),
          runs: waiting.map((run) => describeRun(run, waits.get(run)!.map(describe)))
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
  for (const [{ owner }, sends] of waits) for (const { agent } of sends) edges.add(`${owner!.agent}\0${agent}`)
  return [...edges].sort().map((edge) => edge.split('\0') as [string, string])
}

function isUnknownJob(wait: HandlerWait): boolean {
  return 'job' in wait && wait.job.record === undefined
}

function describeRun(run: Run, waits: readonly Wait[]): WaitingRun {
  const { source, id, routing } = run.message
  return { id: hashOf(source, id), key: optionalHash(routing?.key), order: orderHeldBy(run), waits }
}

function orderHeldBy(run: Run): Hash | null {
  const { key, peer, instance } = run.message.routing ?? {}
  if (key === undefined) return null
  if (!(run instanceof ReceiveContext)) return run.call.job === undefined ? null : orderOfJob(run.owner.agent, key)
  const { inbound } = run
  if (run.settled) return null
  return inbound.job === undefined
    ? hashOf(inbound.peer, inbound.target, peer, instance, key)
    : orderOfJob(inbound.target, key)
}

/** The control plane orders the jobs of one key across senders and instances. */
function orderOfJob(agent: string, key: string | undefined): Hash {
  return hashOf(undefined, agent, key)
}

/** Its key is left out, because any free worker may take a job. */
function describeJob({ agent, job }: JobWait): Wait {
  const { source, id, type, key } = job.record!
  const anywhere = { key: null, peer: null, instance: null }
  return {
    agent,
    request: false,
    type: hashText(type),
    id: hashOf(source, id),
    order: orderOfJob(agent, key),
    ...anywhere
  }
}

function describeSend({ template, draft, key }: HandlerSend, self: string): Wait {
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
  let { edges, handlers, cycles, victims } = report
  for (let waits = MAX_WAITS_PER_RUN / 2; ; waits >>= 1) {
    const bytes = encodeReport({ edges, handlers, cycles, victims })
    if (bytes.length <= MAX_REPORT_BYTES) return bytes
    if (waits > 0) handlers = handlers.map((handler) => withOldestWaits(handler, waits))
    else if (handlers.length > 0) handlers = half(handlers)
    else [edges, cycles, victims] = [half(edges), half(cycles), half(victims)]
  }
}

function withOldestWaits(handler: WaitingHandler, count: number): WaitingHandler {
  return { ...handler, runs: handler.runs.map((run) => ({ ...run, waits: run.waits.slice(0, count) })) }
}
