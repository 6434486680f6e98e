/** Types of discovery queries and agent descriptions. */

import * as f from '../envelope/control/fields.ts'
import type { RetryOptions } from '../errors.ts'
import { MAX_PATTERNS } from './constants.ts'

/** A JSON Schema document, by default of draft 2020-12. */
export type JsonSchema = Readonly<Record<string, unknown>>

/** One message type that an agent handles. */
export interface OperationDescription extends RetryOptions {
  /** The message type, or `'*'` for a catch-all handler. */
  readonly type: string
  /** Whether to call it with `request()`, `stream()` or `send()`. */
  readonly kind: 'request' | 'stream' | 'message'
  readonly description?: string
  readonly input?: JsonSchema
  /** The schema of the reply, or of each part of a stream. */
  readonly output?: JsonSchema
  /** Application-defined JSON from the contract. */
  readonly metadata?: Readonly<Record<string, unknown>>
  /** Whether a gateway may repeat a call whose worker was lost. */
  readonly idempotent?: boolean
  /** How long a run of the handler may take, in ms. A request without a `timeout` waits that much longer. */
  readonly maxDuration?: number
  /** Present if this is only a summary. Name the type in the query's `details` to get the whole description. */
  readonly digest?: string
}

/** An operation in the answer to a query with `hosting`. */
export interface DeclaredOperation extends OperationDescription {
  /** Whether the host validates the input. */
  readonly validated?: boolean
}

/** An agent as `discover()` reports it. Treat it as read-only, because results share cached objects. */
export interface AgentDescription {
  readonly name: string
  readonly description?: string
  /** A hosted MCP server's advice on how to use its tools. */
  readonly instructions?: string
  readonly tags: readonly string[]
  /** The operations that the caller may use. */
  readonly operations: readonly OperationDescription[]
  /** How many instances match the query. */
  readonly instances: number
}

export const QUERY = f.map({
  /** The calling agent. Omitted if the node asks for itself. */
  caller: f.optional(f.string),
  /** The caller is a client of a gateway. */
  external: f.optional(f.flag),
  names: f.optional(f.list(f.string, MAX_PATTERNS)),
  tag: f.optional(f.string),
  type: f.optional(f.string),
  /** Asks for the operations behind these summaries. */
  digests: f.optional(f.list(f.string)),
  /** The node hosts these agents too, and asks which inputs their contracts validate. */
  hosting: f.optional(f.flag)
})

export type Query = Readonly<f.Infer<typeof QUERY>>
