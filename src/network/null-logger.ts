import type { ComponentLogger, Logger } from '@libp2p/interface'

const silent: Logger = Object.assign(() => {}, {
  enabled: false,
  trace: () => {},
  error: () => {},
  newScope: () => silent
})

/**
 * Gives libp2p a no-op logger unless `DEBUG` is set. Its per-stream loggers cost about 3% of join time even when off.
 */
export function withNullLogger(): { logger?: ComponentLogger } {
  return process.env.DEBUG === undefined ? { logger: { forComponent: () => silent } } : {}
}
