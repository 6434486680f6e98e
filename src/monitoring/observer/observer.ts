import { MeshError } from '../../../protocols/errors.ts'
import { isTraceId } from '../../../protocols/monitoring/codec.ts'
import { MAX_ITEMS } from '../../../protocols/monitoring/constants.ts'
import type { Operation } from '../../../protocols/monitoring/messages.ts'
import { parseJob, parseLetter, parseSpan, parseTotal } from '../../../protocols/monitoring/report-decoder.ts'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { aborted } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { checkWait, checkWaitKeys } from '../../messaging/options/options.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import { withJobOutcomes } from '../core/outcome.ts'
import { summaryOf, waterfall, withPipelineWaits } from '../core/waterfall.ts'
import type {
  DeadLetterPage,
  JobReportPage,
  JobReportQuery,
  MeshDeadLetters,
  MeshJobs,
  MeshObserver,
  MeshSnapshot,
  MeshTraces,
  Trace,
  TraceQuery,
  TraceSummary
} from '../types.ts'
import type { Collector } from './collector.ts'
import type { CallResult } from './node-client.ts'

const NOTIFY_MS = 250
const DEFAULT_LIMIT = 100

/** One user's handle on the node's collector. It validates arguments and fans calls out to the nodes. */
export class Observer implements MeshObserver {
  readonly traces: MeshTraces = {
    list: (query) => this.#listTraces(query),
    get: (traceId, options) => this.#getTrace(traceId, options)
  }
  readonly deadLetters: MeshDeadLetters = {
    list: (query, options) => this.#listLetters(query, options),
    replay: async (peer, id, options) =>
      (await this.#onLetter('replay', peer, id, options)) === 'delivered' ? 'delivered' : 'pending',
    drop: async (peer, id, options) => void (await this.#onLetter('drop', peer, id, options))
  }
  readonly jobs: MeshJobs = { list: (query, options) => this.#listJobs(query, options) }
  readonly #collector: Collector
  readonly #clock: Clock
  readonly #release: () => void
  readonly #listeners = new Set<() => void>()
  #timer: Timer | undefined
  #closed = false

  constructor(collector: Collector, clock: Clock, release: () => void) {
    this.#collector = collector
    this.#clock = clock
    this.#release = release
    collector.changeListeners.add(this.#changed)
  }

  snapshot(): MeshSnapshot {
    return this.#collector.snapshot()
  }

  onChange(listener: () => void): () => void {
    if (typeof listener !== 'function') throw invalidOption('listener', 'a function')
    const own = (): void => listener()
    this.#listeners.add(own)
    return () => void this.#listeners.delete(own)
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#timer?.cancel()
    this.#collector.changeListeners.delete(this.#changed)
    this.#release()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  readonly #changed = (): void => {
    if (this.#listeners.size === 0) return
    this.#timer ??= this.#clock.after(NOTIFY_MS, () => {
      this.#timer = undefined
      // A listener that throws must not keep the others from running.
      for (const listener of this.#listeners) queueMicrotask(listener)
    })
  }

  #listTraces({ destination, failed, limit = DEFAULT_LIMIT }: TraceQuery = {}): TraceSummary[] {
    checkLimit(limit)
    return [...this.#collector.spans.traces()]
      .filter((spans) => destination === undefined || spans.some((span) => span.destination === destination))
      .filter((spans) => !failed || spans.some(({ error }) => error !== undefined))
      .map((spans) => ({ spans, start: Math.min(...spans.map(({ start }) => start)) }))
      .sort((a, b) => b.start - a.start)
      .slice(0, limit)
      .map(({ spans }) => summaryOf(waterfall(spans), this.#collector.records.standingOf))
  }

  async #getTrace(traceId: string, options: WaitOptions = {}): Promise<Trace | undefined> {
    if (!isTraceId(traceId)) throw invalidOption('traceId', '32 lower-case hexadecimal digits')
    const found = await this.#fetchTrace(traceId, options)
    if (found !== undefined) return found
    const located = await this.#locate(traceId, options)
    return located === undefined || located === traceId ? undefined : this.#fetchTrace(located, options)
  }

  /** Finds the trace of the message whose UUID has these digits. Only an unsampled first message lends its id to a trace. */
  async #locate(digits: string, options: WaitOptions): Promise<string | undefined> {
    const messageId = digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
    let traceId: string | undefined
    await this.#askAll(this.#collector.peers(), { op: 'locate', messageId }, options, ({ value }) => {
      if (isTraceId(value)) traceId ??= value
    })
    return traceId
  }

  async #fetchTrace(traceId: string, options: WaitOptions): Promise<Trace | undefined> {
    const collector = this.#collector
    const unreachable = await this.#askAll(collector.peers(), { op: 'trace', traceId }, options, ({ items }, peer) => {
      for (const span of items.map((item) => parseSpan(item, peer))) {
        if (span.traceId !== traceId) continue
        collector.addSpan(span)
        collector.spans.pin(traceId)
      }
    })
    const spans = waterfall(collector.spans.get(traceId))
    if (spans.length === 0) return undefined
    await collector.records.load(spans, options.signal)
    const read = collector.records.standingOf
    return { ...summaryOf(spans, read), spans: withPipelineWaits(withJobOutcomes(spans, read)), unreachable }
  }

  async #listLetters(
    { peer, agent, limit = DEFAULT_LIMIT }: Parameters<MeshDeadLetters['list']>[0] = {},
    options: WaitOptions = {}
  ): Promise<DeadLetterPage> {
    checkLimit(limit)
    if (agent !== undefined) checkText('agent', agent)
    if (peer !== undefined) checkText('peer', peer)
    const page: DeadLetterPage = { letters: [], total: 0, unreachable: [] }
    const peers = peer === undefined ? this.#collector.peers() : [peer]
    page.unreachable = await this.#askAll(peers, { op: 'letters', agent, limit }, options, ({ items, value }, from) => {
      const letters = [...page.letters, ...items.map((item) => parseLetter(item, from))]
      page.total += parseTotal(value)
      page.letters = letters.sort((a, b) => b.at - a.at).slice(0, limit)
    })
    // Only the leader of the topics group reports that group's letters.
    const topics = this.snapshot().groups.find(({ name }) => name === TOPICS_GROUP)
    if (peer === undefined && topics !== undefined && topics.leader === undefined)
      page.unreachable = [...new Set([...page.unreachable, ...topics.members.map((member) => member.peer)])]
    return page
  }

  async #listJobs(query: JobReportQuery, options: WaitOptions = {}): Promise<JobReportPage> {
    const { state, agent, id: messageId, limit = DEFAULT_LIMIT } = query ?? {}
    if (state !== 'running' && state !== 'scheduled') throw invalidOption('state', '"running" or "scheduled"')
    checkLimit(limit)
    if (agent !== undefined) checkText('agent', agent)
    if (messageId !== undefined) checkText('id', messageId)
    const page: JobReportPage = { jobs: [], more: false, unreachable: [] }
    const operation = { op: 'jobs', state, agent, messageId, limit } as const
    page.unreachable = await this.#askAll(this.#collector.peers(), operation, options, ({ items, value }, from) => {
      const jobs = [...page.jobs, ...items.map((item) => parseJob(item, from))]
      page.more ||= value === true || jobs.length > limit
      page.jobs = jobs.sort((a, b) => a.at - b.at).slice(0, limit)
    })
    return page
  }

  async #onLetter(op: 'replay' | 'drop', peer: string, letter: string, options: WaitOptions = {}): Promise<unknown> {
    checkText('peer', peer)
    checkText('id', letter)
    return (await this.#collector.call(peer, { op, letter }, this.#waitOf(options))).value
  }

  /** Returns the peers whose answer is missing or invalid. Silent nodes are not asked, so they delay nothing. */
  async #askAll(
    peers: readonly string[],
    operation: Operation,
    options: WaitOptions,
    use: (result: CallResult, peer: string) => void
  ): Promise<string[]> {
    const wait = this.#waitOf(options)
    const answers = await Promise.allSettled(
      peers.map(async (peer) => {
        if (this.#collector.state.stateOf(peer) === 'silent') throw new MeshError('ERR_TIMEOUT', 'The node is silent.')
        use(await this.#collector.call(peer, operation, wait), peer)
      })
    )
    this.#waitOf(options)
    return peers.filter((_, i) => answers[i]!.status === 'rejected')
  }

  /** Throws `ERR_CONFIG`, `ERR_STOPPED` or `ERR_ABORTED`. */
  #waitOf(options: WaitOptions): WaitOptions {
    checkWaitKeys(options)
    checkWait(options)
    if (this.#closed || this.#collector.stopped) throw new MeshError('ERR_STOPPED', 'The observer is closed.')
    if (options.signal?.aborted) throw aborted(options.signal)
    return { timeout: options.timeout, signal: options.signal }
  }
}

function checkLimit(limit: number): void {
  if (!Number.isInteger(limit) || limit < 0 || limit > MAX_ITEMS) {
    throw invalidOption('limit', `an integer from 0 to ${MAX_ITEMS}`)
  }
}

/** The bound keeps a call within one frame. */
function checkText(key: string, value: unknown): void {
  if (typeof value !== 'string' || value === '' || value.length > 8_192) {
    throw invalidOption(key, 'a string of 1 to 8,192 characters')
  }
}
