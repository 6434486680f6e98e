import { MeshError } from '../../protocols/errors.ts'
import { IN_USE } from '../system/control/claim.ts'

/** Awaits `work`, which locks the data folder. If a node holds the lock, the error says to stop that node. */
export async function withStoppedNode<T>(command: string, data: string, work: Promise<T>): Promise<T> {
  try {
    return await work
  } catch (cause) {
    if (!(cause instanceof MeshError) || cause.details?.reason !== IN_USE) throw cause
    const message = `A node is running on the data folder ${data}. Stop the node first, then run \`${command}\` again.`
    throw new MeshError('ERR_CONFIG', message, { details: cause.details })
  }
}
