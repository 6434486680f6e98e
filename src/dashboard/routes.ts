/** Answers the calls in `api.ts`. Most are control operations of the node, which validates their parameters. */

import * as v from 'valibot'
import { MeshError, toRemoteShape } from '../../protocols/errors.ts'
import { Media } from '../../protocols/http2/constants.ts'
import type { HttpExchange, ResponseHeaders } from '../gateways/http2/listener/exchange.ts'
import type { Calls, StreamFailure, Streams } from './api.ts'
import type { Connection } from './backend.ts'
import type { SnapshotFeed } from './feed.ts'

/** Writes the response to a call. `signal` aborts when the page disconnects. */
export type Route = (exchange: HttpExchange, params: unknown, signal: AbortSignal) => Promise<void>

const viewer = v.pipe(v.string(), v.maxLength(64))
const SNAPSHOT = v.object({ viewer, hidden: v.optional(v.boolean(), false) })
const HISTORY = v.object({ agent: v.optional(v.string()) })

/** The page can reach only these operations, although the control socket offers more. */
export function routesOf(
  backend: Connection,
  feed: SnapshotFeed,
  headers: ResponseHeaders
): Record<keyof Calls | keyof Streams, Route> {
  const call =
    (answer: (params: unknown, signal: AbortSignal) => unknown): Route =>
    async (exchange, params, signal) => {
      const body = JSON.stringify((await answer(params, signal)) ?? null)
      exchange.answer(200, { ...headers, 'content-type': Media.json }, body)
    }
  const forward = (operation: string) => call((params, signal) => backend.call(operation, params, signal))
  const stream =
    (operation: string): Route =>
    (exchange, params, signal) => {
      exchange.open(200, { ...headers, 'content-type': Media.lines })
      return writeLines(exchange, backend.stream(operation, params, signal))
    }
  return {
    snapshot: call((params) => {
      const { viewer, hidden } = parse(SNAPSHOT, params)
      return feed.snapshot(viewer, hidden)
    }),
    leave: call((params) => feed.leave(parse(SNAPSHOT, params).viewer)),
    history: call((params) => feed.history.of(parse(HISTORY, params).agent)),
    contract: forward('describe'),
    traces: forward('dashboardTraces'),
    trace: forward('dashboardTrace'),
    deadLetters: forward('dashboardDeadLetters'),
    replay: forward('dashboardReplay'),
    drop: forward('dashboardDrop'),
    jobCounts: forward('dashboardJobCounts'),
    jobs: forward('dashboardJobs'),
    job: forward('dashboardJob'),
    jobData: forward('dashboardJobData'),
    cancelJob: forward('dashboardCancelJob'),
    retryJob: forward('dashboardRetryJob'),
    notifyJob: forward('dashboardNotifyJob'),
    schedules: forward('dashboardSchedules'),
    scheduleData: forward('dashboardScheduleData'),
    runSchedule: forward('dashboardRunSchedule'),
    unschedule: forward('dashboardUnschedule'),
    jobTimeline: forward('dashboardJobTimeline'),
    jobStep: forward('dashboardJobStep'),
    jobUnread: forward('dashboardJobUnread'),
    jobFailures: forward('dashboardJobFailures'),
    countJobs: forward('dashboardCountJobs'),
    pauses: forward('dashboardPauses'),
    setPaused: forward('dashboardSetPaused'),
    limits: forward('jobs.limits'),
    changeJobs: stream('dashboardChangeJobs'),
    ordinaryJobs: forward('dashboardOrdinaryJobs'),
    positions: forward('dashboardPositions'),
    deletePosition: forward('deletePosition'),
    send: stream('dashboardSend'),
    tail: stream('dashboardTail')
  }
}

async function writeLines(exchange: HttpExchange, items: AsyncIterable<unknown>): Promise<void> {
  try {
    for await (const item of items) {
      exchange.write(`${JSON.stringify(item)}\n`)
      await exchange.whenWritable()
    }
  } catch (error) {
    exchange.write(`${JSON.stringify({ kind: 'failure', error: toRemoteShape(error) } satisfies StreamFailure)}\n`)
  }
  exchange.end()
}

function parse<Schema extends v.GenericSchema>(schema: Schema, params: unknown): v.InferOutput<Schema> {
  const { success, output, issues } = v.safeParse(schema, params)
  if (success) return output
  throw new MeshError('ERR_USAGE', `Invalid parameter ${v.getDotPath(issues[0]) ?? ''}: ${issues[0].message}`)
}
