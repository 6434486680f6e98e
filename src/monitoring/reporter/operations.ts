/** Performs the calls of observers on this node. */

import { parseTraceparent } from '../../../protocols/envelope/message/trace.ts'
import { MAX_REASON_CHARS } from '../../../protocols/monitoring/constants.ts'
import type { DeadLetterReport, JobReport, JobSelection, Operation } from '../../../protocols/monitoring/messages.ts'
import { atMost } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { DeadLetter, DeadLetterQueue } from '../../delivery/sender/dead-letters/dead-letters.ts'
import type { NodeTracer } from '../../telemetry/node-tracer.ts'

/** A replayed job can run for minutes, so its caller is told after this long that it is pending. */
const REPLAY_WAIT_MS = 2_000

export interface OperationComponents {
  host: { readonly peer: string }
  clock: Clock
  tracer: NodeTracer
  letters: DeadLetterQueue
  listJobs(selection: JobSelection): { jobs: JobReport[]; more: boolean }
}

/** Passes each item of the answer to `item`, and resolves with its final value. The caller checks the permission. */
export async function perform(
  { host, clock, tracer, letters, listJobs }: OperationComponents,
  operation: Operation,
  item: (value: unknown) => unknown
): Promise<unknown> {
  switch (operation.op) {
    case 'trace':
      for (const span of tracer.spansOf(operation.traceId)) await item(span)
      return undefined
    case 'locate':
      // The span of a failed send has no message id, so the dead letter may be the only record of it.
      for await (const letter of letters.ofMessage(operation.messageId)) return reportOf(host.peer, letter).traceId
      return tracer.traceOfMessage(operation.messageId)
    case 'letters': {
      const newest = letters.newest(operation.agent, operation.limit)
      const reports = await Array.fromAsync(newest.letters, (letter) => reportOf(host.peer, letter))
      for (const report of reports.sort((a, b) => b.at - a.at).slice(0, operation.limit)) await item(report)
      return newest.total
    }
    case 'jobs': {
      const { jobs, more } = listJobs(operation)
      for (const job of jobs) await item(job)
      return more
    }
    case 'replay': {
      const delivered = letters
        .replay(operation.letter)
        .then((receipt) => receipt?.settled)
        .then(() => 'delivered')
      return (await atMost(delivered, clock, REPLAY_WAIT_MS)) ?? 'pending'
    }
    case 'drop':
      return letters.drop(operation.letter)
  }
}

function reportOf(peer: string, letter: DeadLetter): DeadLetterReport {
  const { id, agent, type, code, attempts, at, pipeline, queue, message } = letter
  const [source, reason] = [letter.source.slice(0, MAX_REASON_CHARS), letter.reason.slice(0, MAX_REASON_CHARS)]
  const traceId = message.trace && parseTraceparent(message.trace.traceparent)?.traceId
  return { peer, id, agent, type, source, code, reason, attempts, at, traceId, pipeline, ...(queue && { queue }) }
}
