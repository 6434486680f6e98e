/**
 * The message: a CloudEvents 1.0 event with the Phoenix extensions. Types only, so that every floor may import them.
 *
 * A received message reads its attributes lazily from the wire: take them by name; a spread (`{ ...message }`) sees none.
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

/** What a message type asks of the mesh; see `characteristicsOf`. */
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

/** Either a vector clock or the direct dependencies; both map a producer to the last sequence number seen of it. */
export interface Causality {
  clock?: Record<string, number> | undefined
  dependencies?: Record<string, number> | undefined
}

export interface DeliveryGuarantee {
  mode: Delivery
  /** ms that one attempt may take. */
  timeout?: number | undefined
  retryStrategy?: RetryStrategy | undefined
  maxRetries?: number | undefined
  ordering?: Ordering | undefined
  /** The group of hosts that gives the total order. */
  group?: string | undefined
  acknowledgmentRequired?: boolean | undefined
  duplicateDetection?: boolean | undefined
  /** `timeout` bounds only the receiver's silence, not its handler: the receiver renews it while the handler runs. */
  lease?: boolean | undefined
  /** The sender keeps the message on disk and waits for a receiver that is away. */
  durable?: boolean | undefined
}

export interface RoutingMetadata {
  pattern?: Pattern | undefined
  /** The name of the agent addressed. */
  target?: string | undefined
  /** The instance addressed, where the sender asked for one. */
  instance?: string | undefined
  /** The PeerId of the host addressed, where the sender asked for one. */
  peer?: string | undefined
  topic?: string | undefined
  pipeline?: string | undefined
  /** The id of the message that this one answers. */
  correlation?: string | undefined
  /** Hosts crossed so far. */
  hops?: number | undefined
  priority?: Priority | undefined
  /** Messages with one key go to one member, in order. */
  key?: string | undefined
}

/** What is proven of a message. On arrival it says what this node itself has checked, never what its sender wrote. */
export interface SecurityContext {
  /** The agent that proved to have sent it, and the id of the key by which it did. */
  agent?: string | undefined
  key?: string | undefined
  /** Wall-clock ms at which it was protected. */
  time?: number | undefined
  /** What the protection is bound to, never the same twice; messages that were protected together share it. */
  nonce?: string | undefined
  signed?: boolean | undefined
  authenticated?: boolean | undefined
  encrypted?: boolean | undefined
  /** What proves it to a third: travels with a signed message that is handed on alone. */
  proof?: Uint8Array | undefined
  /** A delegation that the sender shows. */
  delegation?: string | undefined
}

export interface QosRequirements {
  /** Wall-clock ms since the epoch after which the message is worthless. */
  deadline?: number | undefined
  latency?: Latency | undefined
  size?: 'small' | 'medium' | 'large' | undefined
  consistency?: Consistency | undefined
}

/** A number is a 32-bit integer; the other types of CloudEvents (bytes, URI, time) are their canonical text. */
export type ExtensionValue = string | number | boolean

// biome-ignore lint/suspicious/noExplicitAny: what a message carries is the agents' own agreement
export type Payload = any

export interface Message<T = unknown> {
  /** `'1.0'` on the wire, as CloudEvents demands. */
  specversion: '1.0'
  id: string
  source: string
  type: string
  subject?: string | undefined
  /** RFC 3339. */
  time: string
  datacontenttype?: string | undefined
  dataschema?: string | undefined
  /** Small bytes share their memory with others, as a `Buffer` does: a worker gets a copy, and to transfer them throws. */
  data: T
  trace?: TraceContext | undefined
  causality?: Causality | undefined
  guarantee?: DeliveryGuarantee | undefined
  routing?: RoutingMetadata | undefined
  security?: SecurityContext | undefined
  qos?: QosRequirements | undefined
  /**
   * CloudEvents extension attributes of other systems, passed on as they came; names are `[a-z0-9]` only. `sequence` (the
   * CloudEvents extension) is the number of a message in total order, in 16 digits, so that texts compare as numbers do.
   */
  extensions?: Record<string, ExtensionValue> | undefined
}
