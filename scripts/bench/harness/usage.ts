/** The calls with which a forked process reports its own resource use. */

import { held, type Memory } from './heap.ts'

export interface UsageCalls {
  /** The memory that is retained after full collections. */
  held(): Promise<Memory>
  /** User and system time since the start. The 10 ms ticks of `/proc` are too coarse for an idle process. */
  cpuMs(): Promise<number>
}

export const usageCalls: UsageCalls = {
  held,

  async cpuMs() {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1_000
  }
}
