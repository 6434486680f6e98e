import { performance } from 'node:perf_hooks'

/** Total time in ms that the event loop has been active. */
export const busyTime = (): number => performance.eventLoopUtilization().active
