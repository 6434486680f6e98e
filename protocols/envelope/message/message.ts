/**
 * The message type: a CloudEvents 1.0 event with the Phoenix extensions. This file has only types, so every layer may
 * import it.
 *
 * A received message decodes its attributes lazily. Access them by name, because `{ ...message }` does not copy them.
 */

export type Delivery = 'at-most-once' | 'at-least-once' | 'exactly-once'
export type Ordering = 'none' | 'causal' | 'total'
export type Consistency = 'eventual' | 'causal' | 'strong'
export type Latency = 'realtime' | 'interactive' | 'batch'
export type Priority = 'low' | 'normal' | 'high' | 'critical'
export type RetryStrategy = 'fixed' | 'linear' | 'exponential'
export type Pattern = 'point-to-point' | 'publish-subscribe' | 'request-response' | 'pipeline' | 'gossip' | 'consensus'
export type Compression = 'gzip' | 'brotli' | 'zstd'
export type Format = 'messagepack' | 'protobuf' | 'json' | 'erlang-term'

/** The default delivery settings of a message type; see `characteristicsOf`. */
export interface Characteristics {
  priority: Priority
  consistency: Consistency
  ordering: Ordering
  delivery: Delivery
}

/** W3C Trace Context, as its two headers. */
export interface TraceContext {
  traceparent: string
  tracestate?: string | undefined
}

/** A vector clock or the direct dependencies. Both map a producer to the last sequence number seen from it. */
export interface Causality {
  clock?: Record<string, number> | undefined
  dependencies?: Record<string, number> | undefined
}

export interface DeliveryGuarantee {
  mode: Delivery
  /** Timeout of one attempt, in ms. */
  timeout?: number | undefined
  retryStrategy?: RetryStrategy | undefined
  maxRetries?: number | undefined
  /** The delay before the first retry, and the longest delay, in ms. */
  retryDelay?: number | undefined
  maxRetryDelay?: number | undefined
  /** How long transient errors cost no retry, in ms. */
  retryFor?: number | undefined
  /** Those of `maxRetries`, `retryDelay` and `maxRetryDelay` that the caller has set. A handler may replace the others. */
  explicit?: readonly string[] | undefined
  ordering?: Ordering | undefined
  /** The consensus group that assigns the total order. */
  group?: string | undefined
  acknowledgmentRequired?: boolean | undefined
  duplicateDetection?: boolean | undefined
  /** `timeout` bounds only the receiver's silence, not its handler: the receiver renews it while the handler runs. */
  lease?: boolean | undefined
  /** The sender keeps the message on disk and waits for a receiver that is away. */
  durable?: boolean | undefined
  /** Set on a publication that the control plane has stored. */
  replicated?: boolean | undefined
  /** Set on a replicated job by the leader that sends it: its leadership, and the job's owner and submitter. */
  job?:
    | {
        readonly epoch: number
        readonly owner: string
        readonly source: string
        readonly zone?: string | undefined
        readonly role?: string | undefined
        /** The job is one turn of an MCP or A2A task. */
        readonly turn?: boolean | undefined
      }
    | undefined
}

export interface RoutingMetadata {
  pattern?: Pattern | undefined
  /** The name of the target agent. */
  target?: string | undefined
  /** The target instance, if the sender specified one. */
  instance?: string | undefined
  /** The PeerId of the target host, if the sender specified one. */
  peer?: string | undefined
  topic?: string | undefined
  pipeline?: string | undefined
  /** The id of the message that this one answers. */
  correlation?: string | undefined
  /** Hosts crossed so far. */
  hops?: number | undefined
  priority?: Priority | undefined
  /** Messages with the same key go to the same instance. Requests are not kept in order. */
  key?: string | undefined
}

/** The security properties of a message. On a received message they are verified locally, not taken from the sender. */
export interface SecurityContext {
  /** The authenticated sending agent. `key` is the id of the key that it used. */
  agent?: string | undefined
  key?: string | undefined
  /** Wall-clock time in ms at which the message was protected. */
  time?: number | undefined
  /** A unique value that the protection is bound to. Messages protected in one batch share it. */
  nonce?: string | undefined
  signed?: boolean | undefined
  authenticated?: boolean | undefined
  encrypted?: boolean | undefined
  /** Proof that a third party can verify. It accompanies a signed message that is forwarded on its own. */
  proof?: Uint8Array | undefined
  /** The signing key's certificate, on a stored publication that may outlive its publisher. Handlers do not see it. */
  certificate?: Uint8Array | undefined
  /** A delegation token presented by the sender. */
  delegation?: string | undefined
}

export interface QosRequirements {
  /** Expiry time of the message, in wall-clock ms since the epoch. */
  deadline?: number | undefined
  latency?: Latency | undefined
  size?: 'small' | 'medium' | 'large' | undefined
  consistency?: Consistency | undefined
}

/** Numbers must be 32-bit integers. Other CloudEvents types (binary, URI, timestamp) use their canonical strings. */
export type ExtensionValue = string | number | boolean

// biome-ignore lint/suspicious/noExplicitAny: applications define their own payload types
export type Payload = any

export interface Message<T = unknown> {
  /** The CloudEvents version. */
  specversion: '1.0'
  id: string
  source: string
  type: string
  subject?: string | undefined
  /** RFC 3339. */
  time: string
  datacontenttype?: string | undefined
  dataschema?: string | undefined
  /**
   * The payload. Small byte arrays share pooled memory, like a `Buffer`. They can be copied to a worker, but
   * transferring them throws.
   */
  data: T
  trace?: TraceContext | undefined
  causality?: Causality | undefined
  guarantee?: DeliveryGuarantee | undefined
  routing?: RoutingMetadata | undefined
  security?: SecurityContext | undefined
  qos?: QosRequirements | undefined
  /**
   * CloudEvents extension attributes, passed on unchanged. Names may contain only `[a-z0-9]`. For a totally ordered
   * message, `sequence` is its sequence number, padded to 16 digits so that the strings sort numerically.
   */
  extensions?: Record<string, ExtensionValue> | undefined
}

/** The encoding of a message's `data` on a link. `'none'` encodes undefined as zero bytes. */
export type DataFormat = 'none' | 'bytes' | 'messagepack' | 'json' | 'protobuf' | 'erlang-term'
