/**
 * Every error code of the mesh, with its error class and whether a retry can succeed. Codes are stable: branch on
 * `code`, never on the message.
 */
const CODES = {
  ERR_CONFIG: ['ConfigError', false],
  ERR_USAGE: ['ConfigError', false],
  ERR_IDENTITY: ['ConfigError', false],
  ERR_LISTEN: ['ConfigError', false],
  ERR_BOOTSTRAP: ['ConnectionError', true],
  ERR_NOT_JOINED: ['ConnectionError', true],
  ERR_STOPPED: ['StateError', false],
  ERR_ABANDONED: ['StateError', false],
  ERR_ALREADY_REGISTERED: ['StateError', false],
  ERR_NO_JOB: ['StateError', false],
  ERR_NO_SUCH_BUCKET: ['StateError', false],
  ERR_ABORTED: ['CancelledError', false],
  ERR_TIMEOUT: ['TimeoutError', true],
  ERR_TTL: ['TimeoutError', false],
  ERR_MAX_RETRIES: ['DeliveryError', true],
  ERR_NO_RESPONDERS: ['RoutingError', true],
  ERR_NO_HANDLER: ['RoutingError', false],
  ERR_CIRCUIT_OPEN: ['RoutingError', true],
  ERR_PEER_UNREACHABLE: ['ConnectionError', true],
  ERR_LINK_CLOSED: ['ConnectionError', true],
  ERR_HTTP: ['ConnectionError', true],
  ERR_BACKPRESSURE: ['FlowError', true],
  ERR_QUEUE_FULL: ['FlowError', true],
  ERR_OVERLOADED: ['FlowError', true],
  ERR_MESSAGE_TOO_LARGE: ['LimitError', false],
  ERR_LIMIT: ['LimitError', true],
  ERR_UNREPRESENTABLE: ['FormatError', false],
  ERR_MALFORMED: ['FormatError', false],
  ERR_INVALID_MESSAGE: ['FormatError', false],
  ERR_VALIDATION: ['FormatError', false],
  ERR_INVALID_TOPIC: ['FormatError', false],
  ERR_UNSUPPORTED: ['ConfigError', false],
  ERR_INCOMPATIBLE: ['ConfigError', false],
  ERR_PROTOCOL: ['ProtocolError', false],
  ERR_TERMINATED: ['DeliveryError', false],
  ERR_POISON: ['DeliveryError', false],
  ERR_BUDGET_EXCEEDED: ['DeliveryError', false],
  ERR_RETURNED: ['FlowError', true],
  ERR_POSTPONED: ['FlowError', true],
  ERR_INTERRUPTED: ['FlowError', true],
  ERR_WORKER_LOST: ['DeliveryError', true],
  ERR_HANDLER: ['HandlerError', false],
  ERR_REPLAY_DIVERGED: ['HandlerError', false],
  ERR_UNFINISHED: ['HandlerError', false],
  ERR_INPUT_REQUIRED: ['HandlerError', false],
  ERR_AUTH_REQUIRED: ['HandlerError', false],
  ERR_PIPELINE: ['PipelineError', false],
  ERR_NO_DATA_DIR: ['ConfigError', false],
  ERR_STORAGE: ['StorageError', true],
  ERR_CORRUPT: ['StorageError', false],
  ERR_UNTRUSTED: ['SecurityError', false],
  ERR_FORBIDDEN: ['SecurityError', false],
  ERR_GAP: ['DeliveryError', false],
  ERR_VOIDED: ['DeliveryError', true],
  ERR_FENCED: ['DeliveryError', false],
  ERR_CONFLICT: ['StateError', true],
  ERR_SETTLED: ['StateError', false],
  ERR_SESSION_EXPIRED: ['StateError', false],
  ERR_COORDINATION_TIMEOUT: ['TimeoutError', true],
  ERR_LOCK_TIMEOUT: ['TimeoutError', true],
  ERR_NO_QUORUM: ['ConsensusError', true],
  ERR_NO_CONSENSUS: ['ConsensusError', false],
  ERR_NOT_LEADER: ['ConsensusError', true],
  ERR_PROPOSAL_LOST: ['ConsensusError', true],
  ERR_VOTERS_MISMATCH: ['ConfigError', false],
  ERR_ID_REUSED: ['DeliveryError', false],
  ERR_NO_SUCH_LETTER: ['StateError', false],
  ERR_NO_SUCH_MESSAGE: ['StateError', false]
} as const satisfies Record<string, readonly [name: string, retryable: boolean]>

/** The codes raised by the mesh. Handlers' own codes pass through unchanged, so `MeshError.code` is any string. */
export type ErrorCode = keyof typeof CODES

export function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(CODES, code)
}

export interface MeshErrorOptions {
  /** The underlying error. */
  cause?: unknown
  /** Machine-readable context, for example `{ key: 'limits.messageBytes' }` or `{ path: '$.items[3]' }`. */
  details?: Record<string, unknown>
}

/**
 * The error type thrown by all mesh operations.
 *
 * @example
 * try { await agent.request('worker', data) } catch (error) {
 *   if (error instanceof MeshError && error.retryable) console.warn('Try again later.')
 *   else throw error
 * }
 */
export class MeshError extends Error {
  override readonly name: string
  readonly code: string
  readonly retryable: boolean
  readonly details: Readonly<Record<string, unknown>> | undefined

  constructor(code: ErrorCode, message: string, options: MeshErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    const [name, retryable] = CODES[code]
    this.name = name
    this.code = code
    this.retryable = retryable
    this.details = options.details
  }

  toJSON(): { name: string; code: string; message: string; retryable: boolean; details?: Record<string, unknown> } {
    const { name, code, message, retryable, details } = this
    return details === undefined ? { name, code, message, retryable } : { name, code, message, retryable, details }
  }
}

/** The retry policy of a handler. The sender's options of the same names take precedence. */
export interface RetryOptions {
  /** How many times a failed item is retried. Without `retryFor`, it also limits transient errors. Default 3. */
  readonly maxRetries?: number | undefined
  /** The delay before the first retry, in ms. Later delays double. */
  readonly retryDelay?: number | undefined
  /**
   * How long transient errors, such as a 429, a 503 or a network failure, cost durable work no retry, in ms. A stored
   * step restarts it. Default one hour, unless `maxRetries` is set. With 0, they count like any other error.
   */
  readonly retryFor?: number | undefined
}

/** What a worker knows about a failed run, with the options of its handler. */
export interface RetryAdvice extends RetryOptions {
  readonly transient?: boolean | undefined
  /** A call that has failed with the transient error had reported a use. */
  readonly paid?: boolean | undefined
  /** The least delay before the next attempt, in ms. */
  readonly retryAfter?: number | undefined
  /** For a replicated job: the number of stored values that the run has reached. */
  readonly steps?: number | undefined
}

/** The wire form of an error. It never includes a stack. */
export interface RemoteErrorShape {
  name: string
  code: string
  message: string
  retryable: boolean
  /** True if the handler started and threw. Otherwise the host rejected the message. */
  thrown?: boolean | undefined
  /** The `details` of a handler's error, as JSON with tagged forms. */
  detailsJson?: string | undefined
  /** Only in the error of a replicated job: the child whose failure caused it. */
  child?: { readonly agent: string; readonly id: string } | undefined
  /** Only in a worker's answer. It is not stored. */
  advice?: RetryAdvice | undefined
}

const ADVICE = Symbol.for('phoenix-mesh.retry-advice')

/** The advice that came with a worker's answer. */
export function adviceOf(error: unknown): RetryAdvice | undefined {
  return propertyOf(error, ADVICE) as RetryAdvice | undefined
}

/** An error from a remote node, with its original class, code and message. */
export class RemoteError extends MeshError {
  override readonly name: string
  override readonly code: string
  override readonly retryable: boolean
  /** True if a handler threw it. The code then describes the handler's failure, not a delivery failure. */
  readonly thrown: boolean
  /** Set for the error of a child, and for that of a job which such an error has failed. */
  declare readonly child?: { readonly agent: string; readonly id: string }
  /** Set if the handler's error was transient and named a delay, as `Retry-After` does. In ms. */
  declare readonly retryAfter?: number

  constructor(shape: RemoteErrorShape, details?: Record<string, unknown>) {
    super('ERR_HANDLER', shape.message, details && { details })
    this.name = shape.name
    this.code = shape.code
    this.retryable = shape.retryable
    this.thrown = shape.thrown === true
    if (shape.child !== undefined) this.child = shape.child
    if (shape.advice?.retryAfter !== undefined) this.retryAfter = shape.advice.retryAfter
    if (shape.advice !== undefined) Object.defineProperty(this, ADVICE, { value: shape.advice })
  }
}

shareAcrossCopies(MeshError, Symbol.for('phoenix-mesh.MeshError'))
shareAcrossCopies(RemoteError, Symbol.for('phoenix-mesh.RemoteError'))

/**
 * Makes `instanceof` accept the errors of every copy of this module. Next.js bundles one copy for route handlers and
 * another for pages, and they share one node. Subclasses keep the ordinary check.
 */
function shareAcrossCopies(type: { prototype: Error }, brand: symbol): void {
  Object.defineProperty(type.prototype, brand, { value: true })
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
      return this === type && value instanceof Error && propertyOf(value, brand) === true
    }
  })
}

/** Rebuilds an error from its code and message. Unknown codes produce a `RemoteError`. */
export function meshErrorOf(code: string, message: string): MeshError {
  if (Object.hasOwn(CODES, code)) return new MeshError(code as ErrorCode, message)
  return new RemoteError({ name: 'HandlerError', code, message, retryable: false })
}

/** Whether a handler threw the error to ask its caller for an answer or an authorization. It has not failed. */
export function isQuestion(error: unknown): boolean {
  const code = propertyOf(error, 'code')
  return code === 'ERR_INPUT_REQUIRED' || code === 'ERR_AUTH_REQUIRED'
}

export function wasThrown(error: unknown): boolean {
  return error instanceof RemoteError && error.thrown
}

/**
 * Extracts the name, code and message of any thrown value, never its stack. Properties are read by name, so plain
 * objects and errors of other realms work. A numeric code becomes its decimal text. Never throws.
 */
export function toRemoteShape(error: unknown): RemoteErrorShape {
  return {
    name: textOf(propertyOf(error, 'name')) || 'HandlerError',
    code: textOf(propertyOf(error, 'code')) || 'ERR_HANDLER',
    message: textOf(propertyOf(error, 'message')) ?? summaryOf(error).toWellFormed(),
    retryable: propertyOf(error, 'retryable') === true
  }
}

/** The message of a thrown value, preceded by its code if it has one. Never throws. */
export function describeThrown(error: unknown): string {
  const { code, message } = toRemoteShape(error)
  return code === 'ERR_HANDLER' || message.startsWith(`${code}:`) ? message : `${code}: ${message}`
}

/** Reads a property of any value. Returns undefined if a getter or a proxy throws. */
export function propertyOf(value: unknown, key: PropertyKey): unknown {
  try {
    return (value as Record<PropertyKey, unknown> | undefined)?.[key]
  } catch {
    return undefined
  }
}

/** The key of the errors that an error wraps, if its `cause` or `errors` has only descriptions of them. It is not stored. */
export const ORIGINALS: unique symbol = Symbol('originals')

export function originalsOf(error: unknown): unknown[] {
  const originals = propertyOf(error, ORIGINALS)
  return originals instanceof Set ? [...originals] : []
}

function textOf(value: unknown): string | undefined {
  if (typeof value === 'string') return value.toWellFormed()
  return typeof value === 'number' || typeof value === 'bigint' ? String(value) : undefined
}

/** Describes a value that has no message. Nested objects are omitted, because they may hold stacks or credentials. */
function summaryOf(value: unknown): string {
  try {
    if (typeof value === 'function') return `[function ${value.name}]`
    if (typeof value !== 'object' || value === null) return String(value)
    const text = typeof value.toString === 'function' ? String(value) : undefined
    if (text !== undefined && text !== '[object Object]') return text
    const fields = Object.entries(value).filter(
      ([key, field]) => key !== 'stack' && ['string', 'number', 'boolean'].includes(typeof field)
    )
    return JSON.stringify(Object.fromEntries(fields))
  } catch {
    return 'The thrown value has no readable message'
  }
}
