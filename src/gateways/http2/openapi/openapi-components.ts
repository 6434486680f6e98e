/** The named schemas that the gateway's routes refer to. */

import { FAILURE_MEMBERS } from '../../../../protocols/http2/jobs.ts'
import { SCHEDULE_MEMBERS } from '../../../../protocols/http2/replicated-jobs.ts'
import { JOB_STATES } from '../../../../protocols/replicated-jobs/messages.ts'
import { BOOLEAN, INTEGER, listOf, members, record, ref, STRING } from './openapi-parts.ts'

const TIME = { type: 'number', description: 'ms since 1970' }
const FAILURE = { agent: STRING, type: STRING, code: STRING, message: STRING }
const NAMES = { type: 'array', items: STRING }
const NUMBER = { type: 'number' }
const SELECTOR = { agent: STRING, type: STRING, tenant: STRING, resource: STRING }
const LOAD = { running: INTEGER, waiting: INTEGER }
const USED = { used: { ...NUMBER, description: 'How much of the rate was used in the last period' } }
const TENANTS = {
  type: 'array',
  items: record({ tenant: STRING, ...LOAD }, USED),
  description: 'The 10 largest tenants'
}

export const SCHEMAS: Readonly<Record<string, object>> = {
  Problem: record(
    { status: INTEGER, title: STRING, detail: STRING, code: STRING, retryable: BOOLEAN },
    { thrown: BOOLEAN, state: ref('JobState') }
  ),
  CloudEvent: record(
    { specversion: STRING, id: STRING, source: STRING, type: STRING },
    { subject: STRING, time: STRING, datacontenttype: STRING, data: {}, data_base64: STRING }
  ),
  Receipt: record(
    { id: STRING, status: STRING },
    { attempts: INTEGER, peer: STRING, state: ref('JobState'), location: STRING }
  ),
  Publication: record(
    { id: STRING, topic: STRING },
    { subscribers: INTEGER, sequence: INTEGER, status: { const: 'duplicate' } }
  ),
  Agents: record(
    { peer: STRING, name: STRING, agents: { type: 'array', items: STRING } },
    { descriptions: { type: 'array', items: ref('AgentDescription') } }
  ),
  AgentDescription: record(
    {
      name: STRING,
      tags: { type: 'array', items: STRING },
      operations: { type: 'array', items: ref('OperationDescription') },
      instances: INTEGER
    },
    { description: STRING, instructions: STRING }
  ),
  OperationDescription: record(
    { type: STRING, kind: { enum: ['message', 'request', 'stream'] } },
    { description: STRING, input: {}, output: {}, metadata: {}, idempotent: BOOLEAN, digest: STRING }
  ),
  Job: record(
    {
      id: STRING,
      kind: { enum: ['message', 'request', 'stream'] },
      attempt: INTEGER,
      lease: INTEGER,
      deadline: { type: ['number', 'null'] },
      sender: record({ peer: STRING, agent: STRING }),
      event: ref('CloudEvent'),
      stepErrors: {
        type: 'boolean',
        description: 'The gateway stores the errors of steps, and takes transient in a failure'
      }
    },
    { tenant: STRING }
  ),
  WaitOutcome: record({ timedOut: BOOLEAN }, { name: STRING, data: {}, data_base64: STRING }),
  Failure: record(
    {},
    {
      ...members(FAILURE_MEMBERS),
      retry: { ...BOOLEAN, description: 'false gives a message up at once' },
      transient: {
        ...BOOLEAN,
        description:
          'Waiting can fix the failure, so it costs durable work no retry until retryFor has passed. ' +
          'Without it and without delay, name, code and the stored error of step decide'
      },
      delay: {
        type: 'number',
        description: 'The ms until the retry of a message, up to one day. With transient: true, the least delay'
      },
      step: { ...STRING, description: 'The step or child whose error ends the attempt' }
    }
  ),
  JobState: { enum: JOB_STATES },
  Submission: record(
    { agent: STRING, id: STRING, status: { enum: ['stored', 'duplicate'] }, location: STRING },
    { state: ref('JobState') }
  ),
  NotifyReceipt: record({
    agent: STRING,
    id: STRING,
    name: STRING,
    status: { enum: ['stored', 'duplicate', 'finished'], description: 'finished: the job has ended or is being undone' }
  }),
  JobError: record({ name: STRING, code: STRING, message: STRING }, { child: record({ agent: STRING, id: STRING }) }),
  JobWaitingFor: record(
    { notifications: NAMES, sleeps: NAMES },
    { until: { ...TIME, description: 'The earliest deadline in ms since 1970, if there is one' } }
  ),
  JobUndo: record({
    state: { enum: ['running', 'succeeded', 'failed'] },
    outcome: { enum: ['failed', 'cancelled'], description: "The job's state once the undo has ended" },
    failures: { type: 'array', items: record({ error: ref('JobError') }, { step: STRING }) }
  }),
  JobRecord: record(
    {
      agent: STRING,
      id: STRING,
      type: STRING,
      state: ref('JobState'),
      attempts: INTEGER,
      priority: STRING,
      source: STRING,
      owner: STRING,
      submittedAt: TIME
    },
    {
      key: STRING,
      dueAt: { ...TIME, description: 'When a scheduled job, or its next attempt, is due, in ms since 1970' },
      finishedAt: TIME,
      worker: STRING,
      progress: {},
      result: {},
      error: ref('JobError'),
      history: { ...listOf('JobAttempt'), description: 'Up to 10 attempts. Repeated waits are left out first' },
      steps: listOf('JobStep'),
      unreachedSteps: NAMES,
      waitingFor: ref('JobWaitingFor'),
      unreadNotifications: INTEGER,
      unread: { ...listOf('UnreadNotification'), description: 'With steps: the unread notifications, oldest first' },
      undo: ref('JobUndo'),
      parent: record({ agent: STRING, id: STRING }),
      paused: BOOLEAN,
      poolFailing: { ...BOOLEAN, description: 'The job waits because its pool is failing every job' },
      missing: { enum: ['worker', 'handler'], description: 'The agent has no worker, or no handler for this type' },
      limitedBy: { ...record({}, SELECTOR), description: 'The limit that holds the job or one of its steps' },
      tenant: STRING,
      usage: ref('Amounts'),
      totalUsage: ref('Amounts'),
      budget: ref('Amounts'),
      traceId: STRING,
      data: {},
      truncated: BOOLEAN,
      cursor: STRING
    }
  ),
  JobAttempt: record(
    { attempt: INTEGER, worker: STRING, endedAt: TIME, outcome: STRING },
    {
      startedAt: TIME,
      error: ref('AttemptError'),
      transient: { ...BOOLEAN, description: 'The attempt has failed with a transient error' },
      step: STRING
    }
  ),
  AttemptError: record(
    { name: STRING, code: STRING, message: STRING },
    { status: INTEGER, requestId: STRING, stack: STRING, cause: ref('AttemptError') }
  ),
  JobStep: record(
    { name: STRING, attempt: INTEGER, startedAt: TIME, endedAt: TIME, bytes: INTEGER },
    { value: {}, error: ref('AttemptError'), usage: ref('Amounts'), truncated: BOOLEAN }
  ),
  UnreadNotification: record(
    { id: STRING, name: STRING, storedAt: TIME, bytes: INTEGER },
    { data: {}, truncated: { ...BOOLEAN, description: 'The data is left out. Beyond 4 MiB, it needs data=true' } }
  ),
  JobFailureGroup: record({ ...FAILURE, count: INTEGER, lastAt: TIME, lastId: STRING }),
  JobPause: record({ agent: STRING, since: TIME }, { type: STRING }),
  Amounts: { type: 'object', additionalProperties: NUMBER, description: 'Amounts by resource' },
  JobLimit: record(
    { ...LOAD, ...USED, tenants: TENANTS },
    {
      ...SELECTOR,
      concurrency: INTEGER,
      rate: NUMBER,
      per: INTEGER,
      weight: NUMBER,
      heldUntil: TIME,
      holds: listOf('JobHold')
    }
  ),
  JobHold: record({ until: TIME }, { tenant: STRING, provider: STRING }),
  JobCounts: record(
    { agent: STRING, ...Object.fromEntries(JOB_STATES.map((state) => [state, INTEGER])) },
    { paused: INTEGER, tenants: TENANTS }
  ),
  JobPage: record({ jobs: listOf('JobRecord') }, { next: { ...STRING, description: 'The path of the next page' } }),
  ScheduleDefinition: { ...record({}, members(SCHEDULE_MEMBERS)), required: ['cron', 'agent'] },
  Schedule: record(
    { name: STRING, cron: STRING, timezone: STRING, agent: STRING, type: STRING, overlap: STRING, owner: STRING },
    { nextAt: TIME, lastAt: TIME, lastJob: STRING, data: {} }
  )
}
