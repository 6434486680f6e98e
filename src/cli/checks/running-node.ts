import { connectControl } from '../../system/control/client.ts'

const CALL_TIMEOUT_MS = 2_000

/** Calls an operation of the node that runs on the folder. Resolves with undefined if no node answers. */
export async function askRunningNode<T>(dataDir: string | undefined, operation: string): Promise<T | undefined> {
  if (dataDir === undefined) return undefined
  try {
    await using client = await connectControl(dataDir)
    return (await client?.call(operation, {}, AbortSignal.timeout(CALL_TIMEOUT_MS))) as T | undefined
  } catch {
    return undefined
  }
}
