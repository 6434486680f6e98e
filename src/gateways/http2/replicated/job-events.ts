/** Streams the progress and state of one replicated job as server-sent events. */

import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import {
  EVENT_STREAM_HEADERS,
  HEARTBEAT,
  HEARTBEAT_MS,
  serverSentEvent
} from '../../../../protocols/http2/event-stream.ts'
import { EVENTS } from '../../../../protocols/http2/parts.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import { formatJobEventId } from '../../../../protocols/http2/replicated-jobs.ts'
import type { Clock } from '../../../base/ports.ts'
import { isFinished } from '../../../jobs/records.ts'
import type { JobUpdate } from '../../../jobs/types.ts'
import { every } from '../../timers.ts'
import type { HttpExchange } from '../listener/exchange.ts'

/** Progress is stored by the control plane, so a slow client only delays its own next read. */
export async function streamJobEvents(
  exchange: HttpExchange,
  updates: AsyncIterable<JobUpdate>,
  clock: Clock
): Promise<void> {
  const timer = every(clock, HEARTBEAT_MS, () => exchange.whenWritable() === undefined && exchange.write(HEARTBEAT))
  exchange.open(200, EVENT_STREAM_HEADERS)
  try {
    for await (const update of updates) {
      exchange.write(toEvent(update))
      await exchange.whenWritable()
    }
    exchange.write(EVENTS.trailer!)
  } catch (error) {
    // When the node stops, the stream just closes, and the client resumes it elsewhere.
    const code = propertyOf(error, 'code')
    if (code !== 'ERR_ABORTED' && code !== 'ERR_STOPPED') exchange.write(EVENTS.fail(problemOf(error))!)
  } finally {
    timer.cancel()
  }
  exchange.end()
}

function toEvent(update: JobUpdate): string {
  const { sequence, skipped } = update
  const id = formatJobEventId({ sequence, final: update.kind === 'state' && isFinished(update.state) })
  if (update.kind === 'state') return serverSentEvent(id, toPlainText({ ...update.job, skipped }), 'state')
  const { attempt, step, progress = null } = update
  return serverSentEvent(id, toPlainText({ sequence, attempt, step, progress, skipped }), 'progress')
}
