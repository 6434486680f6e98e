import type { MeshError } from '../../protocols/errors.ts'

/** Awaits `ready` on a node that may be cut off, where it rejects although the subscription stays open. */
export async function opened({ ready }: { ready: Promise<void> }): Promise<void> {
  await ready.catch((error: MeshError) => {
    if (error.code !== 'ERR_NOT_JOINED') throw error
  })
}
