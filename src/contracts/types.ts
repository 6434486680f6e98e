/** Public types of contracts and discovery. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchema } from '../../protocols/discovery/messages.ts'
import type { Message, Payload } from '../../protocols/envelope/message/message.ts'
import type { RetryOptions } from '../../protocols/errors.ts'
import type {
  GetJobOptions,
  JobRecord,
  JobUpdate,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  WatchJobOptions
} from '../messaging/job-types.ts'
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
  /**
   * Types and describes the reply, or each part of a stream. For a message, it only types the result of its job. It is
   * not checked at run time.
   */
  readonly output?: StandardSchemaV1 | JsonSchema | undefined
  /** Types `ctx.progress()`. A typed client validates the values that it reads, and returns the validator's output. */
  readonly progress?: StandardSchemaV1 | undefined
  /** By name, validates the data of a job's notifications. `ctx.waitFor()` takes only valid ones. */
  readonly notifications?: Readonly<Record<string, StandardSchemaV1>> | undefined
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
  /** The parts of a stream are the progress of its job, so `output` types them. */
  readonly streams?: Readonly<Record<string, Omit<OperationContract, 'progress'>>> | undefined
  readonly messages?: Readonly<Record<string, OperationContract>> | undefined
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

/** The validated type of one of an operation's schemas, such as its `'input'`. Without a validator, it is untyped. */
export type DataOf<Operation, Key extends PropertyKey> =
  Operation extends Record<Key, infer Schema extends StandardSchemaV1> ? StandardSchemaV1.InferOutput<Schema> : Payload

/** The type that one of an operation's schemas accepts, before its defaults and transforms. */
export type InputOf<Operation, Key extends PropertyKey, Untyped = unknown> =
  Operation extends Record<Key, infer Schema extends StandardSchemaV1> ? StandardSchemaV1.InferInput<Schema> : Untyped

/** An operation's notification schemas by name. Without any, every name is allowed and untyped. */
export type NotificationsOf<Operation> = Operation extends { notifications: infer Schemas extends object }
  ? Schemas
  : Record<string, unknown>

/** The names of an operation's notifications. */
export type NotificationName<Operation> = keyof NotificationsOf<Operation> & string

/** The schemas of a contract's jobs, by message type. A stream's `output` describes the progress, and not the result. */
export type JobsOf<C> = (C extends { requests: infer Requests } ? Requests : unknown) &
  (C extends { messages: infer Messages } ? Messages : unknown) &
  (C extends { streams: infer Streams }
    ? {
        [K in keyof Streams]: { [Key in keyof Streams[K] as Key extends 'output' ? 'progress' : Key]: Streams[K][Key] }
      }
    : unknown)

/** The parameters of a client method. The data is optional if the schema accepts `undefined`. */
export type CallParameters<Operation, Options> = Operation extends { input: infer Schema extends StandardSchemaV1 }
  ? undefined extends StandardSchemaV1.InferInput<Schema>
    ? [data?: StandardSchemaV1.InferInput<Schema>, options?: Options]
    : [data: StandardSchemaV1.InferInput<Schema>, options?: Options]
  : [data?: unknown, options?: Options]

/** The methods of `agent.client()`: one for each operation. */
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

/** The members that `agent.client()` adds to each method. A stream's `output` does not describe a result. */
export type JobClient<C extends AgentContract> = {
  readonly [K in keyof C['requests']]: JobOperation<C['requests'][K], DataOf<C['requests'][K], 'output'>>
} & { readonly [K in keyof C['streams']]: JobOperation<C['streams'][K]> } & {
  readonly [K in keyof C['messages']]: JobOperation<C['messages'][K], DataOf<C['messages'][K], 'output'>>
}

/** The record of an operation's job. Its `data` is what was submitted, before validation. */
export type RecordOf<Operation> = JobRecord<
  InputOf<Operation, 'input', Payload>,
  DataOf<Operation, 'output'>,
  DataOf<Operation, 'progress'>
>

/** Reads and notifies the jobs of one operation, on any node. */
export interface JobTracker<Operation> {
  /** Like `jobs.get()`. Rejects with `ERR_NO_JOB` for a job of another operation. */
  get(id: string, options?: GetJobOptions): Promise<RecordOf<Operation> | undefined>
  /** Like `jobs.list()`. */
  list(options?: Omit<ListJobsOptions, 'agent' | 'type'>): AsyncIterable<RecordOf<Operation>>
  /** Like `jobs.watch()`. It skips invalid progress. The loop throws `ERR_NO_JOB` for a job of another operation. */
  watch(
    id: string,
    options?: WatchJobOptions
  ): AsyncIterable<
    JobUpdate<InputOf<Operation, 'input', Payload>, DataOf<Operation, 'output'>, DataOf<Operation, 'progress'>>
  >
  /**
   * Like `jobs.notify()`. If the operation declares `notifications`, it rejects with `ERR_VALIDATION` for invalid data
   * and with `ERR_CONFIG` for another name, and then stores nothing.
   */
  notify<Name extends NotificationName<Operation>>(
    id: string,
    name: Name,
    ...call: CallParameters<{ input: NotificationsOf<Operation>[Name] }, NotifyOptions>
  ): Promise<NotifyStatus>
}

/** The result of `agent.client()`: a method for each operation, with the members for its jobs. */
export type ContractClient<C extends AgentContract> = AgentClient<C> &
  JobClient<C> & { readonly [K in keyof JobsOf<C>]: JobTracker<JobsOf<C>[K]> }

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

/** A contract's validator has rejected a notification or the progress of the job `id`. The job continues. */
export type JobValueEvent =
  /** Raised on the worker. The notification stays unread, and the wait goes on. */
  | { kind: 'invalid-notification'; agent: string; id: string; name: string; message: string }
  /** Raised on the node of a typed client, once for each call. The client leaves the value out. */
  | { kind: 'invalid-progress'; agent: string; id: string; message: string }
