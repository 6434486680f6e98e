/** Runs messages and requests as replicated jobs, so that a retry at any gateway finds the first call. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import { digestOf } from '../../../delivery/sender/ids/digest.ts'
import { describeJob, hasResult, isFinished } from '../../../jobs/records.ts'
import { sourceOf } from '../../../messaging/source.ts'
import { noAgentError } from '../../../routing/errors.ts'
import { HOST_WAIT_MS } from '../../../routing/placed-hosts.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpCall } from '../call-reader.ts'
import { inTrace } from '../in-trace.ts'
import { targetOf } from '../options.ts'
import { waitForEnd } from './job-handlers.ts'
import type { JobCall } from './job-routes.ts'

/** The ids of jobs are shared by all callers, while that of a call is unique only for its caller and source. */
export function jobIdOf(caller: string, { source, options: { id } }: HttpCall): string | undefined {
  return id && `${id}@${digestOf(JSON.stringify([caller, source])).toString('base64url')}`
}

/** Resolves and rejects like `proxy.request()`. The job continues after a timeout, so that a retry gets its outcome. */
export async function requestAsJob(
  components: GatewayComponents,
  context: JobCall,
  proxy: Agent,
  agent: string,
  call: HttpCall
): Promise<Message> {
  const { jobs, clock, signal } = context
  const isPlaced = components.isPlaced(agent)
  const usual = components.requestTimeout(agent, call.options.type!) + (isPlaced ? HOST_WAIT_MS : 0)
  const { idempotent: _, ...rest } = call.options
  const timeout = rest.timeout ?? usual
  const began = clock.monotonic()
  const options = { ...rest, id: jobIdOf(proxy.name, call), maxRetries: 0, signal }
  // A new job would wait for days for a misspelt agent.
  const mayBeUnlisted = components.discovery.crowded || isPlaced || components.awaitsReturn(agent)
  const isUnknown = (): boolean => !mayBeUnlisted && Iterator.from(components.agents(agent)).next().done === true
  if (isUnknown() && !(options.id && (await jobs.get(agent, options.id, { timeout, signal })))) {
    // Only a node that has joined knows that the agent is missing.
    await components.joinGate.hold([agent])
    if (isUnknown()) throw noAgentError(agent)
  }
  const { id } = await inTrace(call, () => proxy.send(targetOf(agent, call), call.data, options))
  // The default timeout leaves out the way to the voters, which takes long for a large request on a slow link.
  const deadline = (rest.timeout === undefined ? clock.monotonic() : began) + timeout
  const job = await waitForEnd(context, { agent, id }, deadline - clock.monotonic())
  if (!isFinished(job.state)) {
    const summary = `${describeJob(job)} is still ${job.state} after ${timeout} ms.`
    throw new MeshError('ERR_TIMEOUT', `${summary} It continues. Repeat the request with the same id to get its reply.`)
  }
  // A record does not say whether the handler threw its error, but the rejection of `result()` does.
  const data = hasResult(job) ? job.result : await jobs.result(agent, id, { signal })
  const time = new Date(job.finishedAt ?? 0).toISOString()
  return { specversion: '1.0', id, source: sourceOf(job.worker ?? '', agent), type: `${job.type}.reply`, time, data }
}
