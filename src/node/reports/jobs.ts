/** Lists the ordinary jobs that this node runs or holds until a due time. It reads only memory, and only on request. */

import type { TraceContext } from '../../../protocols/envelope/message/message.ts'
import { isSampled } from '../../../protocols/envelope/message/trace.ts'
import { toRemoteShape } from '../../../protocols/errors.ts'
import { MAX_REASON_CHARS, MAX_TEXT_CHARS } from '../../../protocols/monitoring/constants.ts'
import type { JobReport, JobSelection } from '../../../protocols/monitoring/messages.ts'
import type { ActiveHandlers } from '../../agent/handlers/active-handlers.ts'
import type { ReceiveContext } from '../../agent/handlers/context.ts'
import type { Clock } from '../../base/ports.ts'
import type { DeliveryService } from '../../delivery/sender/delivery-service.ts'
import type { ScheduledSend } from '../../delivery/sender/scheduled/scheduled-send.ts'
import type { PendingSend } from '../../delivery/sender/sends/pending-send.ts'
import { traceIdOf } from '../../telemetry/buffered-span.ts'

/** The entries of each queue that one call examines. A sender may hold a million. */
const MAX_EXAMINED = 10_000

interface Services {
  readonly host: { readonly peer: string }
  readonly clock: Clock
  readonly handling: Pick<ActiveHandlers, 'messages'>
  readonly delivery: Pick<DeliveryService, 'scheduler' | 'upcoming'>
}

type Job = Omit<JobReport, 'peer' | 'state'>

/** Returns the matching jobs with the earliest `at`, and whether more may match. */
export function listJobs(
  { host, clock, handling, delivery }: Services,
  { state, agent, messageId, limit }: JobSelection
): { jobs: JobReport[]; more: boolean } {
  const offset = clock.now() - clock.monotonic()
  const found: Job[] = []
  let more = false
  const matches = (name: string, entry: { readonly id: string }): boolean =>
    (agent === undefined || name === agent) && (messageId === undefined || entry.id === messageId)
  /** `queue` starts with its earliest entry. `jobOf` returns false for an entry that does not match. */
  const search = <T>(queue: Iterable<T>, jobOf: (entry: T) => Job | false): void => {
    let [examined, taken] = [0, 0]
    for (const entry of queue) {
      if (taken > limit) return
      if (++examined > MAX_EXAMINED) {
        more = true
        return
      }
      const job = jobOf(entry)
      if (job === false) continue
      found.push(job)
      taken++
    }
  }
  if (state === 'running') {
    const runs = handling
      .messages()
      .filter(
        ({ settled, inbound, owner, message }) =>
          !settled && inbound.job === undefined && matches(owner!.agent, message)
      )
    runs.sort((a, b) => a.startedAt! - b.startedAt!)
    search(runs, (run) => runningJob(run, offset))
  } else {
    for (const queue of delivery.scheduler.upcoming(messageId))
      search(queue, (send) => matches(send.template.name, send) && scheduledJob(send))
    for (const queue of delivery.upcoming())
      search(queue, (send) => send.state === 'delayed' && matches(send.template.name, send) && delayedJob(send, offset))
  }
  const earliest = found.sort((a, b) => a.at - b.at).slice(0, limit)
  return { jobs: earliest.map((job) => reportOf(job, host.peer, state)), more: more || found.length > limit }
}

function runningJob({ message, owner, attempt, startedAt }: ReceiveContext, offset: number): Job {
  const { id, type, source, trace } = message
  return { id, agent: owner!.agent, type, source, attempts: attempt, at: startedAt! + offset, traceId: idOf(trace) }
}

function scheduledJob({ id, template, due, draft }: ScheduledSend): Job {
  const { type, source } = template.attributes
  return { id, agent: template.name, type, source, attempts: 0, at: due, traceId: idOf(draft?.trace) }
}

/** A job that waits for a retry, or that its handler has postponed. */
function delayedJob({ id, template, attempts, at, setbacks, draft }: PendingSend, offset: number): Job {
  const { type, source } = template.attributes
  const code = setbacks?.error === undefined ? undefined : toRemoteShape(setbacks.error).code.slice(0, MAX_TEXT_CHARS)
  return { id, agent: template.name, type, source, attempts, at: at + offset, code, traceId: idOf(draft?.trace) }
}

function reportOf({ id, source, at, ...job }: Job, peer: string, state: JobReport['state']): JobReport {
  const cut = { id: id.slice(0, MAX_TEXT_CHARS), source: source.slice(0, MAX_REASON_CHARS) }
  return { peer, state, ...job, ...cut, at: Math.min(MAX_DATE, Math.round(at)) }
}

/** The latest time that a `Date`, and therefore a report, can hold. */
const MAX_DATE = 8.64e15

function idOf(trace: TraceContext | undefined): string | undefined {
  return trace !== undefined && isSampled(trace) ? traceIdOf(trace) : undefined
}
