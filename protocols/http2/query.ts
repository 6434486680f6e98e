/** Parses the query strings of the gateway's routes. */

import { MeshError } from '../errors.ts'
import { MAX_PERIOD_MS } from '../replicated-jobs/constants.ts'
import { JOB_STATES } from '../replicated-jobs/messages.ts'
import { decimalOf, parseAmounts } from './amounts.ts'
import { decodeEscapes, decodeHeadValue, fieldsOf } from './percent-encoding.ts'

interface ParameterValues {
  string: string
  integer: number
  number: number
  boolean: boolean
  /** The parameter may be repeated. */
  array: string[]
  /** The parameter is repeated for each resource. */
  amounts: Record<string, number>
}

type Range = readonly [min: number, max: number]
/** An integer without a range is a number of ms. */
type Parameter = readonly [type: keyof ParameterValues, description: string, range?: Range]

/** Parameters by name, each with its JSON Schema type. The OpenAPI document is built from the same tables. */
export type QueryParameters = Readonly<Record<string, Parameter>>
export type Query<P extends QueryParameters> = { -readonly [Name in keyof P]?: ParameterValues[P[Name][0]] }

const MESSAGE = {
  type: ['string', 'The message type, which selects the handler'],
  id: ['string', 'The message id. A repeated message or publication with the same id is delivered once'],
  subject: ['string', 'The CloudEvents subject'],
  priority: ['string', 'low, normal, high or critical'],
  ttl: ['integer', 'For how many ms the message may still be started']
} as const

const ADDRESSED = {
  ...MESSAGE,
  key: ['string', 'Messages with the same key go to the same instance'],
  timeout: ['integer', 'How long to wait for the outcome, in ms']
} as const

const REQUEST = { ...ADDRESSED, idempotent: ['boolean', 'Retry the request if its worker dies'] } as const

const DURABLE = ['string', 'With replicated, store the call as a job, so that its id holds at every gateway'] as const

const DURATION = [0, 2 ** 40] as const

const SUBMIT = {
  ...ADDRESSED,
  id: ['string', 'The job id, unique per agent. Repeating it with equal data creates no second job'],
  key: ['string', 'Jobs with the same key run one at a time, in order'],
  ttl: ['integer', 'For how many ms the job may still be started', DURATION],
  timeout: ['integer', 'How long to wait for the job to be stored, in ms'],
  delivery: ['string', 'at-least-once or exactly-once'],
  rerun: ['boolean', 'Queue the job with this id again if it has failed or was cancelled'],
  delay: ['integer', 'Start the job after this many ms', DURATION],
  at: ['string', 'Start the job at this RFC 3339 time'],
  maxRetries: ['integer', 'How many times to retry after the first attempt', [0, 2 ** 31 - 1]],
  retryStrategy: ['string', 'How the delay between retries grows'],
  retryDelay: ['integer', 'The delay before the first retry, in ms', DURATION],
  maxRetryDelay: ['integer', 'The longest delay between retries, in ms', DURATION],
  retryFor: ['integer', 'For how many ms transient errors cost no retry', DURATION],
  tenant: ['string', 'The customer for whom the job runs. Tenants take turns'],
  budget: ['amounts', 'The most that the job and its descendants may use, such as tokens:2000000; repeatable'],
  onKey: ['string', 'What to do with the unfinished jobs of the key: queue, skip, replace or restart'],
  maxDelay: [
    'integer',
    'With replace or restart, the most ms after the first replaced job until this one is due',
    DURATION
  ]
} as const

const { id: _id, rerun: _rerun, timeout: _timeout, onKey: _onKey, maxDelay: _maxDelay, ...CHILD } = SUBMIT
const STEP = { name: ['string', 'Identifies the step within its job'] } as const

/** The members of a job filter as text. The flags of `phoenix jobs` are built from the same table. */
export const JOB_FILTER = {
  agent: ['string', 'Only the jobs of this agent'],
  type: ['string', 'Only the jobs of this type'],
  state: ['string', `Only the jobs in this state: ${JOB_STATES.join(', ')}`],
  errorCode: ['string', 'Only the jobs whose error has this code'],
  idPrefix: ['string', 'Only the jobs whose id starts with this text'],
  tenant: ['string', 'Only the jobs of this tenant'],
  waitingFor: ['string', 'Only the jobs that wait for the notification or in the sleep with this name; * for any wait'],
  parentAgent: ['string', "Only the children of one job: that job's agent"],
  parentId: ['string', "Only the children of one job: that job's id"],
  since: ['string', 'Only the jobs that finished, or else were submitted, since this ISO 8601 time or age, such as 2h'],
  until: ['string', 'Only the jobs that finished, or else were submitted, before this time or age']
} as const

const BULK = {
  ...JOB_FILTER,
  all: ['boolean', 'Allow an empty filter, which matches every job'],
  dryRun: ['boolean', 'Count the jobs and change nothing']
} as const
const RETRY = { discardSteps: ['boolean', 'Forget the stored steps, so that each runs again'] } as const

const SELECTOR = {
  agent: ['string', 'The agent whose jobs or steps are limited'],
  type: ['string', 'One message type of the agent'],
  tenant: ['string', 'One tenant, or * to give each tenant a limit of its own'],
  resource: ['string', "A resource in the steps' uses, such as tokens"]
} as const

/** The sets of parameters that the routes name. The flags of `phoenix jobs` use some of them too. */
export const PARAMETERS = {
  agents: {
    describe: ['boolean', 'Describe the agents and operations that the caller may use. The other parameters need it'],
    name: ['array', 'Only the agents with this name or pattern; repeatable'],
    tag: ['string', 'Only the agents with this tag'],
    type: ['string', 'Only the agents that handle this message type by name'],
    details: ['array', 'A type to describe in full, if its operation is otherwise a summary; repeatable']
  },
  topic: { ...MESSAGE, durable: ['string', 'With replicated, answer once a majority of the control plane has it'] },
  messages: { ...ADDRESSED, durable: DURABLE, delivery: ['string', 'at-most-once, at-least-once or exactly-once'] },
  requests: { ...REQUEST, durable: DURABLE },
  streams: REQUEST,
  jobs: {
    type: ['array', 'Take only jobs of this type. Repeat it for several types'],
    stream: ['array', 'Like type, and tells MCP and A2A clients that the type is answered with parts'],
    idempotent: ['boolean', 'Let MCP and A2A gateways repeat a task whose worker is lost'],
    confirm: ['boolean', 'The worker calls extend before it starts a job, so a job that it never got can run at once'],
    commands: ['boolean', 'The worker runs its handlers through the route commands. Implies confirm'],
    lease: ['integer', 'For how many ms the worker may be silent. Default 30000'],
    maxDuration: ['integer', 'How long one job may run, in ms. Default 30 minutes'],
    level: ['integer', 'The protocol level of the worker. Required with commands', [1, 2 ** 31 - 1]],
    release: ['string', "The worker's version, for the error about another level"]
  },
  step: {
    ...STEP,
    errors: ['boolean', 'Answer 409 for a stored error. Without it, the failed step runs again'],
    uses: ['amounts', 'An estimate for which the step waits, such as tokens:4000; repeatable']
  },
  store: {
    ...STEP,
    failed: ['boolean', 'The body is the error of the step, as a JSON object'],
    used: ['amounts', 'What the step has really used, such as tokens:1234; repeatable']
  },
  extend: {
    transfer: ['boolean', 'The job or a result is still travelling. This does not confirm the job']
  },
  parts: {
    index: ['integer', 'The number of parts and progress values before this one. A repeat is ignored', [0, 2 ** 40]],
    step: ['string', 'The running step that has produced it']
  },
  child: { ...STEP, agent: ['string', 'The agent that runs the child'], ...CHILD },
  sleep: {
    ...STEP,
    ms: ['integer', 'How long to sleep, in ms', DURATION],
    until: ['string', 'In place of ms, the RFC 3339 time at which the sleep ends']
  },
  wait: {
    ...STEP,
    for: ['array', 'The name of a notification that ends the wait. Repeat it for several names'],
    timeout: ['integer', 'After how many ms the wait ends without a notification. Default: never', DURATION]
  },
  submit: SUBMIT,
  notify: { id: ['string', "Identifies the notification among the job's others, so that a repeat is a duplicate"] },
  list: {
    ...JOB_FILTER,
    limit: ['integer', 'The most jobs in the page. Default 100', [1, 1_000]],
    after: ['string', 'The cursor from the previous page']
  },
  record: {
    data: ['boolean', "Include the job's data"],
    steps: ['boolean', 'Include the last 1,000 steps and the unread notifications']
  },
  retry: {
    ...RETRY,
    budget: ['amounts', "Set this amount of the job's budget first, such as tokens:3000000; repeatable"]
  },
  failures: JOB_FILTER,
  cancelAll: BULK,
  purge: BULK,
  retryAll: { ...BULK, ...RETRY },
  pause: { type: JOB_FILTER.type },
  limit: {
    ...SELECTOR,
    concurrency: ['integer', 'The most jobs that run at a time in the whole pool', [1, 2 ** 31 - 1]],
    rate: ['number', 'The most jobs that start, or the most of the resource that is used, in any period'],
    per: ['integer', 'The period of the rate, in ms. Default 1000', [1, MAX_PERIOD_MS]],
    weight: ['number', "A named tenant's share of the starts. Other tenants have 1"]
  },
  unlimit: SELECTOR,
  liftHolds: {
    agent: ['string', "Only the holds on this agent's steps"],
    tenant: ['string', "Only this tenant's holds"],
    resource: ['string', 'Only the holds on this resource']
  },
  schedule: { data: ['boolean', "Include the data of the schedule's job"] }
} as const satisfies Record<string, QueryParameters>

/** Splits the parameters of a limit into its selector and the other options. */
export function splitLimit(parameters: object): [selector: Query<typeof SELECTOR>, options: object] {
  const part = (isSelector: boolean): object =>
    Object.fromEntries(Object.entries(parameters).filter(([name]) => Object.hasOwn(SELECTOR, name) === isSelector))
  return [part(true), part(false)]
}

/** The longest delay of a timer. */
const MAX_MS = 2 ** 31 - 1

/** Throws `ERR_USAGE` for a repeated, invalid or unknown parameter. */
export function parseQuery<P extends QueryParameters>(
  pathAndQuery: string,
  parameters: P,
  unknown?: 'ignore'
): Query<P> {
  const start = pathAndQuery.indexOf('?')
  const query: Record<string, unknown> = {}
  for (const [given, encoded] of start < 0 ? [] : fieldsOf(pathAndQuery.slice(start + 1))) {
    // An undecodable name is an unknown one.
    const name = decodeEscapes(given) ?? given
    if (unknown === 'ignore' && !Object.hasOwn(parameters, name)) continue
    if (!Object.hasOwn(parameters, name)) throw invalid(name, `is unknown. Use ${Object.keys(parameters).join(', ')}`)
    const value = parseValue(name, encoded, parameters[name]!)
    if (isRepeatable(parameters[name]!)) query[name] = [...((query[name] ?? []) as unknown[]), value]
    else if (name in query) throw invalid(name, 'is given twice')
    else query[name] = value
  }
  for (const name in query)
    if (parameters[name]![0] === 'amounts')
      query[name] = parseAmounts(query[name] as string[], `The query parameter "${name}"`)
  return query as Query<P>
}

export function isRepeatable([type]: Parameter): boolean {
  return type === 'array' || type === 'amounts'
}

function parseValue(name: string, encoded: string, [type, , range]: Parameter): unknown {
  const text = decodeHeadValue(encoded)
  if (text === undefined) throw invalid(name, 'must be percent-encoded UTF-8')
  if (text === '') throw invalid(name, 'is empty')
  if (type === 'string' || type === 'array' || type === 'amounts') return text
  if (type === 'number') {
    const value = decimalOf(text)
    if (value === undefined) throw invalid(name, 'must be a number such as 20 or 0.5')
    return value
  }
  if (type === 'boolean') {
    if (!/^(?:true|false|1|0)$/i.test(text)) throw invalid(name, 'must be true or false')
    return /^[t1]/i.test(text)
  }
  const [min, max] = range ?? [1, MAX_MS]
  if (/^(?:0|[1-9]\d*)$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
  throw invalid(name, `must be ${range === undefined ? 'a number of ms' : 'a whole number'} from ${min} to ${max}`)
}

/** Parses the value of the parameter `name`. */
export function parseTime(text: string, name = 'at'): Date {
  const date = timeOf(text)
  if (date !== undefined) return date
  throw invalid(name, 'must be a time such as 2030-01-31T09:00:00Z')
}

/** A time must have an offset, because the gateway's time zone means nothing to a client. */
export function timeOf(text: string): Date | undefined {
  // An unescaped `+` in a query string arrives as a space.
  const time = text.replace(/ (?=\d\d:\d\d$)/, '+')
  const [, day] = /^(\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/.exec(time) ?? []
  const date = new Date(time)
  // `Date` would turn February 30 into a day in March.
  return day && !Number.isNaN(date.getTime()) && new Date(day).toJSON()?.startsWith(day) ? date : undefined
}

/** Whether the query has `durable=replicated`. Throws `ERR_USAGE` for another value. */
export function asksReplication(pathAndQuery: string): boolean {
  const start = pathAndQuery.indexOf('?')
  const values = start < 0 ? [] : new URLSearchParams(pathAndQuery.slice(start)).getAll('durable')
  if (values.every((value) => value === 'replicated')) return values.length > 0
  throw invalid('durable', `must be "replicated". To store a message on this node, send "prefer: respond-async"`)
}

function invalid(name: string, problem: string): MeshError {
  return new MeshError('ERR_USAGE', `The query parameter ${JSON.stringify(name)} ${problem}.`)
}
