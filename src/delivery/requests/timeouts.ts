import { MeshError } from '../../../protocols/errors.ts'
import type { OutgoingRequest } from './outgoing-request.ts'

/** The error of a request that timed out. `started` is undefined if the worker has reported nothing. */
export function requestTimedOut({ template, options }: OutgoingRequest, started: boolean | undefined): MeshError {
  const state =
    started === undefined
      ? 'The worker has not confirmed that the handler started.'
      : started
        ? 'The handler had started and was told to stop.'
        : 'The handler had not started.'
  const summary = `The request to "${template.name}" timed out after ${options.timeout} ms.`
  const remedy = 'Pass a larger "timeout" or raise limits.requestTimeout.'
  return new MeshError('ERR_TIMEOUT', `${summary} ${state} ${remedy}`, {
    details: { agent: template.name, timeout: options.timeout, started }
  })
}
