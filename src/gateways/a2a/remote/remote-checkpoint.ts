/** Lets another node follow a remote A2A task after the node that sent its message has gone. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Context } from '../../../agent/types.ts'

export interface Checkpoint {
  /** The remote task that an earlier attempt has started. The message must not be sent again then. */
  readonly taskId?: string
  /** Stores the id of the new task. Call it with `''` if there is none. */
  save?(taskId: string): void
}

/**
 * Keeps two steps in the turn's job: which attempt sends the message, and the id of the remote task. The message is
 * therefore sent at most once. Rejects with `ERR_WORKER_LOST` if an earlier attempt may have sent it and left no id.
 */
export async function openCheckpoint(context: Context): Promise<Checkpoint> {
  const { attempt } = context
  const mayRun = Promise.withResolvers<Checkpoint>()
  // The outer step stays open while the message is sent, so that a drain does not move the job just then.
  const stored = context.step('remote task', async () => {
    if ((await context.step('sender', () => attempt)) !== attempt) return ''
    return new Promise<string>((save) => mayRun.resolve({ save }))
  })
  const found = stored.then((taskId): Checkpoint => ({ taskId }))
  const checkpoint: Checkpoint = await Promise.race([mayRun.promise, found])
  if (checkpoint.save !== undefined || checkpoint.taskId || attempt === 1) return checkpoint
  throw new MeshError('ERR_WORKER_LOST', 'A node stopped while it sent the message. The remote agent may have it.')
}
