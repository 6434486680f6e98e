/** Public types of contracts and discovery. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchema } from '../../protocols/discovery/messages.ts'
import type { Message, Payload } from '../../protocols/envelope/message/message.ts'
import type { RetryOptions } from '../../protocols/errors.ts'
import type { Receipt, RequestOptions, SendOptions, WaitOptions } from '../messaging/types.ts'
import type { Subscription } from '../pubsub/common/types.ts'

export type { AgentDescription, JsonSchema, OperationDescription } from '../../protocols/discovery/messages.ts'

/**
 * One message type in a contract. A plain JSON Schema is advertised but not enforced. The retry options are the defaults
 * of the handler's.
 */
export interface OperationContract extends RetryOptions {
  readonly description?: string | undefined
  /** Validates the data before the handler runs. The handler gets the validator's output. */
  readonly input?: StandardSchemaV1 | JsonSchema | undefined
  /** Types and describes the reply, or each part of a stream. It is not checked at run time. */
  readonly output?: StandardSchemaV1 | JsonSchema | undefined
  /**
   * The handler may run again for the same call. If its worker is lost, MCP and A2A gateways then repeat the call, and a
   * replicated task keeps its steps. Default false.
   */
  readonly idempotent?: boolean | undefined
  /** The default of the handler's option `maxDuration`, in ms. A request without a `timeout` waits that much longer. */
  readonly maxDuration?: number | undefined
  /** Application-defined JSON, which discovery passes on. */
  readonly metadata?: Readonly<Record<string, unknown>> | undefined
}

/** What an agent does. Operations are keyed by message type. See `defineAgent`. */
export interface AgentContract {
  readonly name: string
  readonly description?: string | undefined
  readonly tags?: readonly string[] | undefined
  readonly requests?: Readonly<Record<string, OperationContract>> | undefined
  readonly streams?: Readonly<Record<string, OperationContract>> | undefined
  readonly messages?: Readonly<Record<string, Omit<OperationContract, 'output'>>> | undefined
}

/** A topic or topic pattern with a schema. See `defineTopic`. */
export interface TopicContract<Input = unknown, Output = Input> {
  readonly name: string
  readonly description?: string | undefined
  readonly schema: StandardSchemaV1<Input, Output>
  /** The same contract for a topic or pattern that `name` covers. Throws `ERR_INVALID_TOPIC`. */
  at(name: string): TopicContract<Input, Output>
}

/** A subscription that yields only valid messages. */
export interface TypedSubscription<T>
  extends Omit<Subscription, typeof Symbol.asyncIterator>,
    AsyncIterable<Message<T>> {}

/** The validated type of an operation's `input` or `output`. Without a validator, it is untyped. */
export type DataOf<Operation, Key extends 'input' | 'output'> =
  Operation extends Record<Key, infer Schema extends StandardSchemaV1> ? StandardSchemaV1.InferOutput<Schema> : Payload

/** The parameters of a client method. The data is optional if the schema accepts `undefined`. */
export type CallParameters<Operation, Options> = Operation extends { input: infer Schema extends StandardSchemaV1 }
  ? undefined extends StandardSchemaV1.InferInput<Schema>
    ? [data?: StandardSchemaV1.InferInput<Schema>, options?: Options]
    : [data: StandardSchemaV1.InferInput<Schema>, options?: Options]
  : [data?: unknown, options?: Options]

/** The result of `agent.client()`: one method for each operation. */
export type AgentClient<C extends AgentContract> = {
  readonly [K in keyof C['requests']]: (
    ...call: CallParameters<C['requests'][K], Omit<RequestOptions, 'type'>>
  ) => Promise<DataOf<C['requests'][K], 'output'>>
} & {
  readonly [K in keyof C['streams']]: (
    ...call: CallParameters<C['streams'][K], Omit<RequestOptions, 'type'>>
  ) => AsyncIterable<DataOf<C['streams'][K], 'output'>>
} & {
  readonly [K in keyof C['messages']]: (
    ...call: CallParameters<C['messages'][K], Omit<SendOptions, 'type' | 'to'>>
  ) => Promise<Receipt>
}

/** Runs one operation as a replicated job. */
export interface JobOperation<Operation, Result = Payload> {
  /** Like `send()` with `durable: 'replicated'`. */
  submit(...call: CallParameters<Operation, Omit<SendOptions, 'type' | 'to' | 'durable'>>): Promise<Receipt>
  /** Like `jobs.result()`, on any node. Rejects with `ERR_NO_JOB` if another operation produced the result. */
  result(id: string, options?: WaitOptions): Promise<Result>
}

/** The members that `agent.client()` adds to each method. Only a request's `output` describes a result. */
export type JobClient<C extends AgentContract> = {
  readonly [K in keyof C['requests']]: JobOperation<C['requests'][K], DataOf<C['requests'][K], 'output'>>
} & { readonly [K in keyof C['streams']]: JobOperation<C['streams'][K]> } & {
  readonly [K in keyof C['messages']]: JobOperation<C['messages'][K]>
}

/** Selects agents in `discover()`. An agent must match every given field. */
export interface DiscoveryQuery {
  /** A name, a pattern as in access rules, or a list of either. */
  name?: string | readonly string[] | undefined
  tag?: string | undefined
  /** A message type that the agent handles by name. */
  type?: string | undefined
  /** Types to describe in full, for a large hosted MCP server whose operations are otherwise summaries. */
  details?: readonly string[] | undefined
}

/**
 * A node did not answer a discovery query, a typed subscription skipped `count` invalid messages, or a gateway cannot
 * validate a type for its HTTP workers.
 */
export type ContractEvent =
  | { kind: 'discovery-failed'; peer: string; message: string }
  | { kind: 'invalid-publication'; owner: string; pattern: string; count: number; message: string }
  | { kind: 'input-unvalidated'; agent: string; type: string; message: string }
