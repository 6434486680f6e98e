import type { NodeConfig } from '../config/config.ts'
import type { NodeEventBody } from '../events.ts'
import type { Platform } from '../platform.ts'

export const COMPRESSIONS = ['zstd', 'brotli', 'gzip'] as const

/** The configuration, platform and event emitter that every wiring function receives. */
export interface NodeContext {
  config: NodeConfig
  world: Platform
  emit: (event: NodeEventBody) => void
}

/** The maximum frame size in bytes: the largest payload plus an allowance for headers. */
export function maxFrameOf({ limits }: NodeConfig): number {
  return limits.messageBytes + 65_536
}
