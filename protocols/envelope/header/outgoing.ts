/** The form of a message that the header encoder accepts, and the wire codes of its data. */

import type { OutgoingStamp } from '../../causality/messages.ts'
import type { Message, TraceContext } from '../message/message.ts'
import type { AttributeSet } from './attributes.ts'

/** Wire codes of the data formats. For compressed data, a `CompressionCode` is added. */
export const DataCode = { none: 0, bytes: 1, messagepack: 2, json: 3, protobuf: 4, 'erlang-term': 5 } as const
export const CompressionCode = { gzip: 0x10, brotli: 0x20, zstd: 0x30 } as const

/** Per-message attributes that are rare enough to travel as a MessagePack map. */
export interface Extra {
  time?: string | undefined
  tracestate?: string | undefined
  traceparent?: string | undefined
  causality?: unknown
  correlation?: string | undefined
  key?: string | undefined
  hops?: number | undefined
  deadline?: number | undefined
  /** A generated id that an exactly-once message has besides its caller's id, for a group's delivery log. */
  serial?: string | undefined
  /** True if the message is a replayed dead letter. */
  replayed?: boolean | undefined
  /** True if the message is a replicated job that has stored steps. */
  steps?: boolean | undefined
  /** For a replicated job: how often it has left a worker to wait, and the last attempt that did so. */
  wakes?: readonly [count: number, attempt: number] | undefined
  /** Set if a replicated job is to be undone: the number of steps whose `undo` was given up. */
  undo?: number | undefined
  /** When a replicated job was retried after an undo. */
  redoneAt?: number | undefined
  /** The end of a replicated job's retry delay, by the leader's clock, if a wait has woken the job before then. */
  retryAt?: number | undefined
  /** A replicated job has overtaken others to reach its parked handler. A worker without that handler returns it. */
  kept?: boolean | undefined
  /** A worker has died with a replicated job since its last stored step. */
  crashed?: boolean | undefined
  /** The tenant of a replicated job. */
  tenant?: string | undefined
  /** Merged with the extensions of the attribute set. */
  extensions?: Message['extensions']
  /** Sequence number in the total order, starting at 1. */
  sequence?: number | undefined
  /** The sender knows that all messages of the sequence up to this number are settled. Default: 0. */
  settled?: number | undefined
  /** Selects the sequence of messages sent to all instances of a name, rather than to one. */
  series?: 'all' | undefined
  /** Attribute blocks that override those of the set for this message. */
  [name: string]: unknown
}

/** A message ready for encoding. It is identified by `id`, or else by `ms`, `counter` and the set's lineage. */
export interface Outgoing {
  attributes: AttributeSet
  id: string | undefined
  ms: number
  counter: number
  /** RFC 3339 time, or undefined if it equals the time in the id. */
  time: string | undefined
  /** Undefined if the message starts a trace. Its id is then the trace id. */
  trace: TraceContext | undefined
  extra: Extra | undefined
  /** The causal stamp, if the message is causally ordered. */
  stamp?: OutgoingStamp | undefined
  /** A `DataCode`, plus a `CompressionCode` if the data is compressed. */
  code: number
  data: Uint8Array
}
