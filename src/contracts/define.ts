/** Checks contracts and derives their descriptions and validators. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import * as v from 'valibot'
import { decodeAnswer, encodeDescription } from '../../protocols/discovery/codec.ts'
import { MAX_CONTRACT_BYTES } from '../../protocols/discovery/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { MAX_RETRY_AFTER } from '../base/core/retry.ts'
import { covers } from '../base/core/topic-pattern.ts'
import { isCount, isDuration } from '../messaging/options/options.ts'
import { isNotificationName, NOTIFICATION_NAME } from '../messaging/wait-options.ts'
import { inputSchemaOf, replySchemaOf } from './json-schema/export.ts'
import type { AgentContract, AgentDescription, OperationContract, TopicContract } from './types.ts'

export interface CompiledContract {
  readonly description: AgentDescription
  /** Input validators by message type, for `handle` and `receive` handlers. */
  readonly handle: ReadonlyMap<string, StandardSchemaV1>
  readonly receive: ReadonlyMap<string, StandardSchemaV1>
  /** By message type. Discovery does not advertise them. */
  readonly jobs: ReadonlyMap<string, JobSchemas>
}

type JobSchemas = Pick<OperationContract, 'progress' | 'notifications'>

const SECTIONS = [
  ['requests', 'request'],
  ['streams', 'stream'],
  ['messages', 'message']
] as const

const keyProblem = ({ expected }: v.StrictObjectIssue): string =>
  expected === 'never' ? 'is not supported' : expected === 'Object' ? 'must be an object' : 'is required'
const string = v.string('must be a string')
const label = v.pipe(string, v.regex(/^[^\p{Cc}\p{Cs}]{1,255}$/u, 'must have 1 to 255 printable characters'))
const schema = v.optional(
  v.custom(
    // An object of validators is a common mistake for `z.object()`, and would validate nothing.
    (value) => isValidator(value) || (isPlainObject(value) && !Object.values(value).some(isValidator)),
    'must be a Standard Schema validator, such as z.object({ ... }), or a JSON Schema'
  )
)
const validator = v.custom(isValidator, 'must be a Standard Schema validator')
const notificationName = v.custom<string>(isNotificationName, `must be ${NOTIFICATION_NAME}`)
const notifications = v.pipe(
  v.custom<Record<string, unknown>>(
    (value) => isPlainObject(value) && !isValidator(value),
    'must be an object of validators by name, such as { approve: z.object({ ... }) }'
  ),
  v.record(notificationName, validator)
)
const operationFields = {
  description: v.optional(string),
  input: schema,
  output: schema,
  notifications: v.optional(notifications),
  idempotent: v.optional(v.boolean('must be true or false')),
  maxDuration: v.optional(v.custom((ms) => isDuration(ms) && ms > 0, 'must be a positive number of ms')),
  maxRetries: v.optional(v.custom(isCount, 'must be a non-negative integer')),
  retryDelay: v.optional(v.custom((ms) => isDuration(ms) && ms <= MAX_RETRY_AFTER, 'must be at most a day, in ms')),
  retryFor: v.optional(v.custom(isDuration, 'must be a number of ms')),
  metadata: v.optional(v.custom(isPlainObject, 'must be an object'))
}
const section = (fields: v.ObjectEntries): v.GenericSchema =>
  v.optional(v.record(label, v.strictObject(fields, keyProblem), 'must be an object'))

const AGENT = v.strictObject(
  {
    name: label,
    description: v.optional(string),
    tags: v.optional(v.array(label, 'must be a list of strings')),
    requests: section({ ...operationFields, progress: v.optional(validator) }),
    streams: section({
      ...operationFields,
      progress: v.optional(v.never('is not supported, because the parts of a stream are its progress. Use output'))
    }),
    messages: section({ ...operationFields, progress: v.optional(validator) })
  },
  keyProblem
)
const TOPIC = v.strictObject(
  {
    name: label,
    description: v.optional(string),
    schema: validator
  },
  keyProblem
)

const compiled = new WeakMap<AgentContract, CompiledContract>()

/**
 * Declares what an agent does. Pass the result to `node.agent()` and `agent.client()`. Throws `ERR_CONFIG`.
 *
 * @example
 * const greeter = defineAgent({ name: 'greeter', requests: { greet: { input: z.string(), output: z.string() } } })
 */
export function defineAgent<const C extends AgentContract>(contract: C): C {
  compile(contract)
  return contract
}

/**
 * Declares the data of a topic or pattern. Pass the result to `publish()` and `subscribe()`. Throws `ERR_CONFIG`.
 *
 * @example
 * const created = defineTopic({ name: 'orders.*.created', schema: z.object({ total: z.number() }) })
 * await shop.publish(created.at('orders.eu.created'), { total: 12 })
 */
export function defineTopic<Input, Output>(
  topic: Omit<TopicContract<Input, Output>, 'at'>
): TopicContract<Input, Output> {
  check(TOPIC, topic)
  const at = (name: string): TopicContract<Input, Output> => {
    if (typeof name === 'string' && covers(topic.name, name)) return defineTopic({ ...topic, name })
    throw new MeshError('ERR_INVALID_TOPIC', `Topic "${name}" does not match the contract's pattern "${topic.name}".`)
  }
  return { ...topic, at }
}

/** The contract of a description that has no validators and has been through the codec. Its size is not limited. */
export function contractOf(description: AgentDescription): AgentContract {
  const contract = { name: description.name }
  compiled.set(contract, { description, handle: new Map(), receive: new Map(), jobs: new Map() })
  return contract
}

/** Whether the value has been through `defineAgent()`. */
export function isAgentContract(value: unknown): value is AgentContract {
  return compiled.has(value as AgentContract)
}

export function isTopicContract(value: unknown): value is TopicContract {
  return isValidator((value as TopicContract | undefined)?.schema)
}

/** Cached per contract object. Throws `ERR_CONFIG`. */
export function compile(contract: AgentContract): CompiledContract {
  const known = compiled.get(contract)
  if (known !== undefined) return known
  check(AGENT, contract)
  const handle = new Map<string, StandardSchemaV1>()
  const receive = new Map<string, StandardSchemaV1>()
  const jobs = new Map<string, JobSchemas>()
  const operations = new Map<string, object>()
  for (const [key, kind] of SECTIONS) {
    for (const [type, operation] of Object.entries<OperationContract>(contract[key] ?? {})) {
      if (operations.has(type)) throw invalidContract(`${key}.${type}`, 'repeats a type from another section')
      if (type === '*') throw invalidContract(`${key}.*`, 'must name one message type')
      const { input, output, progress, notifications, ...fields } = operation
      const validators = kind === 'message' ? receive : handle
      if (isValidator(input)) validators.set(type, input)
      jobs.set(type, { progress, notifications })
      operations.set(type, {
        type,
        kind,
        ...fields,
        input: isValidator(input) ? inputSchemaOf(input) : input,
        // Gateways would take it for the schema of the reply, which a message does not have.
        output: kind === 'message' ? undefined : isValidator(output) ? replySchemaOf(output) : output
      })
    }
  }
  const result = { description: describe(contract, [...operations.values()]), handle, receive, jobs }
  compiled.set(contract, result)
  return result
}

/** Passes the description through the codec, so that peers are certain to accept it. */
function describe({ name, description, tags = [] }: AgentContract, operations: object[]): AgentDescription {
  try {
    const bytes = encodeDescription({ name, description, tags, operations, instances: 1 } as AgentDescription)
    if (bytes.length <= MAX_CONTRACT_BYTES) return decodeAnswer(bytes)[0]!
  } catch (error) {
    throw invalidContract('contract', `"${name}" cannot be described in JSON: ${(error as Error).message}`)
  }
  throw invalidContract('contract', `"${name}" exceeds ${MAX_CONTRACT_BYTES} bytes as JSON. Split the agent`)
}

function isValidator(value: unknown): value is StandardSchemaV1 {
  return typeof (value as StandardSchemaV1 | undefined)?.['~standard']?.validate === 'function'
}

function isPlainObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && [Object.prototype, null].includes(Object.getPrototypeOf(value))
}

function check(shape: v.GenericSchema, value: unknown): void {
  const issue = v.safeParse(shape, value, { abortEarly: true }).issues?.[0]
  if (issue !== undefined) throw invalidContract(v.getDotPath(issue) ?? 'contract', issue.message)
}

function invalidContract(key: string, problem: string): MeshError {
  return new MeshError('ERR_CONFIG', `Invalid contract: ${key} ${problem}.`, { details: { key } })
}
