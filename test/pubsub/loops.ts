import type { MeshError, Subscription } from '../../src/index.ts'

export interface Seen {
  readonly data: unknown[]
  /** The reason of each `ERR_GAP`, or its count if it has no reason. */
  readonly gaps: unknown[]
}

/** Reads a subscription in the background, and starts a new loop after each gap. */
export function readAll(subscription: Subscription): Seen {
  const seen: Seen = { data: [], gaps: [] }
  const loop = async (): Promise<void> => {
    try {
      for await (const { data } of subscription) seen.data.push(data)
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP') throw error
      seen.gaps.push(details?.['reason'] ?? details?.['messages'])
      return loop()
    }
  }
  void loop()
  return seen
}
