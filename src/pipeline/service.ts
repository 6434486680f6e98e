import { type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import { MAX_ERROR_CHARS, PIPELINE_TYPE } from '../../protocols/pipeline/constants.ts'
import type { ProcessReply } from '../../protocols/pipeline/messages.ts'
import { currentTrace } from '../messaging/trace-context.ts'
import type { PipelineDriver } from './driver.ts'
import type { PipelineHandler } from './port.ts'
import { type Outcome, submit } from './submission.ts'

/** The handlers of a pipeline's internal agent, which serve `send` and `stats` calls from other nodes. */
export function pipelineHandlers(
  driver: PipelineDriver,
  overflow: 'buffer' | 'reject'
): Record<string, PipelineHandler> {
  return {
    [PIPELINE_TYPE.process]: async (message, ctx) =>
      toReply(await submit(driver, message.data, overflow, ctx.signal, currentTrace())),
    [PIPELINE_TYPE.stats]: async () => driver.stats()
  }
}

function toReply(outcome: Outcome): ProcessReply {
  if (outcome.status === 'done') return outcome
  const { sequence, reason, loss } = outcome
  const error = shorten(toRemoteShape(loss.error))
  return { status: 'lost', sequence, reason, stage: loss.stage.name, attempts: loss.attempts, error }
}

function shorten(error: RemoteErrorShape): RemoteErrorShape {
  return { ...error, message: error.message.slice(0, MAX_ERROR_CHARS) }
}
