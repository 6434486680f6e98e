/** Writes node events to the logger, with rate limiting. */

import { MeshError, propertyOf, toRemoteShape } from '../../protocols/errors.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { DIAL_TIMED_OUT } from '../network/errors.ts'
import {
  jsonLogger,
  LOG_LEVELS,
  type Logger,
  type LogLevel,
  serializeError,
  textLogger,
  truncate
} from '../telemetry/log.ts'
import type { NodeConfig } from './config/config.ts'
import type { NodeEvent } from './events.ts'
import { fieldsOf, levelOf, messageOf } from './log-entries.ts'

const WINDOW_MS = 10_000
const MAX_BOOTSTRAP_FAILURES = 256
const MAX_PER_SOURCE = 5
const MAX_PER_KIND = 50
/** Events of one kind share a source when these fields are equal, as well as the name and code of their error. */
const SOURCE_FIELDS = ['agent', 'type', 'peer', 'code', 'group', 'owner', 'pipeline', 'file']

/** What was logged of one event kind in the current rate-limit window. */
interface Usage {
  readonly bySource: Map<string, number>
  logged: number
  suppressed: number
}

export type LogConfig = Pick<NodeConfig, 'logger' | 'logLevel' | 'debug'>

/** The logger and level of a real node: the configured ones, or else standard error. Throws `ERR_CONFIG`. */
export function withDefaultLogger({ logger, logLevel, debug }: LogConfig, node: string): LogConfig {
  if (logger !== undefined) return { logger, logLevel, debug }
  if (debug) return { logger: jsonLogger(process.stderr), logLevel, debug }
  return { logger: textLogger(process.stderr, `[phoenix ${node}] `), logLevel: logLevel ?? defaultLevel(), debug }
}

function defaultLevel(): LogLevel {
  const given = process.env.PHOENIX_LOG_LEVEL?.trim().toLowerCase() || 'warn'
  const level = LOG_LEVELS.find((known) => known === given)
  if (level !== undefined) return level
  const message = `PHOENIX_LOG_LEVEL must be one of ${LOG_LEVELS.join(', ')}, not ${JSON.stringify(given)}`
  throw new MeshError('ERR_CONFIG', message, { details: { key: 'logLevel' } })
}

/**
 * Rate-limited log of node events. Each source has its own allowance, so one failing handler does not hide another.
 * Suppressed events are counted and reported when the window ends. A logger that throws never affects the node.
 */
export class EventLog {
  readonly #logger: Logger | undefined
  readonly #threshold: number
  readonly #rateLimited: boolean
  readonly #node: string
  readonly #clock: Clock
  readonly #usage = new Map<NodeEvent['kind'], Usage>()
  #timer: Timer | undefined
  readonly #bootstrapFailures = new Set<string>()
  #hasLostPeer = false

  constructor({ logger, logLevel = 'debug', debug }: LogConfig, node: string, clock: Clock) {
    this.#logger = logger || undefined
    this.#threshold = LOG_LEVELS.indexOf(logger ? logLevel : 'silent')
    this.#rateLimited = !debug
    this.#node = node
    this.#clock = clock
  }

  write(given: NodeEvent): void {
    if (given.kind === 'peer-reconnecting') this.#hasLostPeer = true
    const event = this.#hasLostPeer ? withoutSetupAdvice(given) : given
    if (event.kind === 'peer-joined') this.#bootstrapFailures.clear()
    const level = levelOf(event)
    if (LOG_LEVELS.indexOf(level) < this.#threshold) return
    if (this.#rateLimited && !this.#admit(event)) return
    const fields = fieldsOf(event)
    const message = truncate(messageOf(event))
    if (!('error' in event)) this.#tryLog(level, fields, message)
    else if (!this.#tryLog(level, { ...fields, err: event.error }, message)) {
      // pino's serializer throws on frozen errors and on getters that throw.
      this.#tryLog(level, { ...fields, err: serializeError(event.error) }, message)
    }
  }

  /** Ends the current window and reports what it suppressed. */
  flush(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const [kind, { suppressed }] of this.#usage) {
      if (suppressed === 0) continue
      const message = `${kind}: the log's rate limit suppressed ${suppressed} more`
      this.#tryLog(levelOf({ kind }), { kind: 'log-suppressed', event: kind, suppressed }, message)
    }
    this.#usage.clear()
  }

  #admit(event: NodeEvent): boolean {
    // Bootstrap is retried indefinitely, so an unchanged failure is logged only once.
    if (event.kind === 'bootstrap-failed') {
      if (this.#bootstrapFailures.has(event.message)) return false
      if (this.#bootstrapFailures.size >= MAX_BOOTSTRAP_FAILURES) this.#bootstrapFailures.clear()
      this.#bootstrapFailures.add(event.message)
    }
    this.#timer ??= this.#clock.after(WINDOW_MS, () => this.flush())
    const usage: Usage = this.#usage.get(event.kind) ?? { bySource: new Map(), logged: 0, suppressed: 0 }
    this.#usage.set(event.kind, usage)
    const source = sourceOf(event)
    const count = usage.bySource.get(source) ?? 0
    if (count >= MAX_PER_SOURCE || usage.logged >= MAX_PER_KIND) {
      usage.suppressed++
      return false
    }
    usage.bySource.set(source, count + 1)
    usage.logged++
    return true
  }

  #tryLog(level: keyof Logger, fields: Record<string, unknown>, message: string): boolean {
    try {
      this.#logger?.[level]({ node: this.#node, ...fields }, message)
      return true
    } catch {
      return false
    }
  }
}

/** A node that has lost a peer was connected before, so its `privateNetwork` key is not why a dial times out. */
function withoutSetupAdvice(event: NodeEvent): NodeEvent {
  if (event.kind !== 'bootstrap-failed') return event
  return {
    ...event,
    message: event.message.replace(DIAL_TIMED_OUT, 'no handshake in time; that node or the network may be down')
  }
}

function sourceOf(event: NodeEvent): string {
  const error = 'error' in event ? toRemoteShape(event.error) : undefined
  return [...SOURCE_FIELDS.map((field) => propertyOf(event, field)), error?.name, error?.code].join('\0')
}
