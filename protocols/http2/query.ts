/** Parses the query strings of the gateway's routes. */

import { MeshError } from '../errors.ts'
import { JOB_STATES } from '../replicated-jobs/messages.ts'

interface ParameterValues {
  string: string
  integer: number
  boolean: boolean
  /** The parameter may be repeated. */
  array: string[]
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
  retryFor: ['integer', 'For how many ms transient errors cost no retry', DURATION]
} as const

const { id: _id, rerun: _rerun, timeout: _timeout, ...CHILD } = SUBMIT
const STEP = { name: ['string', 'Identifies the step within its job'] } as const

/** The members of a job filter as text. The flags of `phoenix jobs` are built from the same table. */
export const JOB_FILTER = {
  agent: ['string', 'Only the jobs of this agent'],
  type: ['string', 'Only the jobs of this type'],
  state: ['string', `Only the jobs in this state: ${JOB_STATES.join(', ')}`],
  errorCode: ['string', 'Only the jobs whose error has this code'],
  idPrefix: ['string', 'Only the jobs whose id starts with this text'],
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

export const PARAMETERS = {
  topic: { ...MESSAGE, durable: ['string', 'With replicated, answer once a majority of the control plane has it'] },
  messages: { ...ADDRESSED, durable: DURABLE, delivery: ['string', 'at-most-once, at-least-once or exactly-once'] },
  requests: { ...REQUEST, durable: DURABLE },
  streams: REQUEST,
  jobs: {
    type: ['array', 'Take only jobs of this type. Repeat it for several types'],
    stream: ['array', 'Like type, and tells MCP and A2A clients that the type is answered with parts'],
    idempotent: ['boolean', 'Let MCP and A2A gateways repeat a task whose worker is lost'],
    confirm: ['boolean', 'The worker calls extend before it starts a job, so a job that it never got can run at once'],
    lease: ['integer', 'For how many ms the worker may be silent. Default 30000'],
    maxDuration: ['integer', 'How long one job may run, in ms. Default 30 minutes']
  },
  step: { ...STEP, errors: ['boolean', 'Answer 409 for a stored error. Without it, the failed step runs again'] },
  store: { ...STEP, failed: ['boolean', 'The body is the error of the step, as a JSON object'] },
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
  record: { data: ['boolean', "Include the job's data"], steps: ['boolean', 'Include the last 1,000 steps'] },
  retry: RETRY,
  failures: JOB_FILTER,
  cancelAll: BULK,
  purge: BULK,
  retryAll: { ...BULK, ...RETRY },
  pause: { type: JOB_FILTER.type },
  schedule: { data: ['boolean', "Include the data of the schedule's job"] }
} as const satisfies Record<string, QueryParameters>

/** The longest delay of a timer. */
const MAX_MS = 2 ** 31 - 1

/** Throws `ERR_USAGE` for a repeated, invalid or unknown parameter. Routes that were released without any ignore unknown ones. */
export function parseQuery<P extends QueryParameters>(
  pathAndQuery: string,
  parameters: P,
  unknown?: 'ignore'
): Query<P> {
  const start = pathAndQuery.indexOf('?')
  const query: Record<string, unknown> = {}
  for (const [name, text] of new URLSearchParams(start < 0 ? '' : pathAndQuery.slice(start))) {
    if (unknown === 'ignore' && !Object.hasOwn(parameters, name)) continue
    if (!Object.hasOwn(parameters, name)) throw invalid(name, `is unknown. Use ${Object.keys(parameters).join(', ')}`)
    const value = parseValue(name, text, parameters[name]!)
    if (parameters[name]![0] === 'array') query[name] = [...((query[name] ?? []) as unknown[]), value]
    else if (name in query) throw invalid(name, 'is given twice')
    else query[name] = value
  }
  return query as Query<P>
}

function parseValue(name: string, text: string, [type, , range]: Parameter): unknown {
  if (text === '') throw invalid(name, 'is empty')
  // Undecodable escapes all become U+FFFD, so two different ids would count as one.
  if (text.includes('\ufffd')) throw invalid(name, 'must be percent-encoded UTF-8')
  if (type === 'string' || type === 'array') return text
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
