import type { Jobs } from '../../jobs/types.ts'
import type { WaitOptions } from '../../messaging/types.ts'

/** Resolves like `jobs.cancel()`, but with the job's state if only its descendants were cancelled. */
export async function cancelJob(
  jobs: Jobs,
  agent: string,
  id: string,
  options: WaitOptions
): Promise<boolean | 'succeeded' | 'failed'> {
  if (!(await jobs.cancel(agent, id, options))) return false
  // The cancellation has happened, even if the record cannot be read.
  const { state } = (await jobs.get(agent, id, options).catch(() => undefined)) ?? {}
  return state === 'succeeded' || state === 'failed' ? state : true
}
