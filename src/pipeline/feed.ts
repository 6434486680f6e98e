import type { Payload } from '../../protocols/envelope/message/message.ts'
import { MeshError, RemoteError } from '../../protocols/errors.ts'
import { PIPELINE_TYPE, pipelineAgent } from '../../protocols/pipeline/constants.ts'
import { type PipelineStats, parsePipelineStats, parseProcessReply } from '../../protocols/pipeline/messages.ts'
import { Cancellation } from '../base/cancellation.ts'
import { checkWait } from '../messaging/options/options.ts'
import { parentOf } from '../messaging/trace-context.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { PipelinePort, StageCall } from './port.ts'
import { closingOnError, type ItemOptions } from './submission.ts'

/** A handle for sending items to a pipeline by id, whichever node coordinates it. */
export interface PipelineFeed {
  readonly id: string
  /**
   * Like `pipeline.send`. Also rejects with `ERR_NO_RESPONDERS` if no node coordinates the id, with `ERR_NOT_JOINED`,
   * and with `ERR_PIPELINE` if the coordinator is lost. `details.unfinished` then contains the item.
   */
  send(item: unknown, options?: ItemOptions): Promise<Payload>
  stats(options?: WaitOptions): Promise<PipelineStats>
}

/** Error codes that indicate the loss of the coordinator. */
const LOST_CODES = new Set(['ERR_LINK_CLOSED', 'ERR_PEER_UNREACHABLE'])

/** Sends to any coordinator of the id. */
export function createFeed(id: string, port: PipelinePort): PipelineFeed {
  const agent = pipelineAgent(id)
  const call = (type: string, wait: ItemOptions): StageCall => {
    checkWait(wait)
    const { signal, timeout, trace } = wait
    return { type, routing: { pattern: 'pipeline', pipeline: id }, trace: parentOf(trace), signal, timeout }
  }

  /** Cancellations may arrive apart, and each freed slot would start the next item. So the newest item goes first. */
  const aborts: (() => void)[] = []
  const abortSoon = (abort: () => void): void => {
    if (aborts.push(abort) > 1) return
    queueMicrotask(() => {
      for (const each of aborts.splice(0).reverse()) each()
    })
  }

  async function submit(item: unknown, options: ItemOptions = {}): Promise<Payload> {
    const { timeout = Number.POSITIVE_INFINITY, signal } = options
    const request = call(PIPELINE_TYPE.process, { ...options, timeout })
    request.limitsJoin = options.timeout === undefined
    const cancellation = new Cancellation()
    const abort = (): void => abortSoon(() => cancellation.abort(signal?.reason))
    signal?.addEventListener('abort', abort, { once: true })
    const reply = await port
      .request(agent, item, signal?.aborted === false ? { ...request, signal: cancellation } : request)
      .finally(() => signal?.removeEventListener('abort', abort))
      .catch((error) => {
        throw isLost(error) ? coordinatorLost(id, item, error) : error
      })
    const outcome = parseProcessReply(reply.data)
    if (outcome.status === 'done') return outcome.result
    const { sequence, reason, stage, attempts } = outcome
    const cause = new RemoteError(outcome.error)
    throw new MeshError(
      'ERR_PIPELINE',
      `stage '${stage}' of pipeline '${id}' failed on item ${sequence} after ${attempts} attempts: ${cause.message}`,
      { cause, details: { pipeline: id, reason, stage, sequence, attempts, unfinished: [sequence] } }
    )
  }

  async function stats(options: WaitOptions = {}): Promise<PipelineStats> {
    const reply = await port.request(agent, null, call(PIPELINE_TYPE.stats, options))
    return parsePipelineStats(reply.data)
  }

  return { id, send: (item, options) => closingOnError(item, submit(item, options)), stats }
}

/** A `RemoteError` with such a code concerns one of the coordinator's own links. */
function isLost(error: unknown): boolean {
  return error instanceof MeshError && !(error instanceof RemoteError) && LOST_CODES.has(error.code)
}

function coordinatorLost(id: string, item: unknown, cause: unknown): MeshError {
  const message = `The coordinator of pipeline '${id}' was lost before the item finished. Some stages may have processed it.`
  const details = { pipeline: id, reason: 'coordinator-lost', unfinished: [item] }
  return new MeshError('ERR_PIPELINE', message, { cause, details })
}
