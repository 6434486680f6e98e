import type { MeshError, Subscription } from '../../src/index.ts'

export interface Counted {
  readonly data: unknown[]
  /** The number of publications that each `ERR_GAP` reports. */
  readonly gaps: number[]
}

/** Reads a subscription in the background, and starts a new loop after each gap. */
export function readCounting(subscription: Subscription): Counted {
  const seen: Counted = { data: [], gaps: [] }
  const loop = async (): Promise<void> => {
    try {
      for await (const { data } of subscription) seen.data.push(data)
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP') throw error
      seen.gaps.push(details?.['messages'] as number)
      return loop()
    }
  }
  void loop()
  return seen
}
