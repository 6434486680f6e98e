/** The IP addresses of this machine, and a watch for the events that can end its connections without notice. */

import { networkInterfaces } from 'node:os'
import type { Timer } from '../base/ports.ts'
import { systemClock } from './clock.ts'

/** Node.js has no event for either change. */
const POLL_MS = 1_000
/** A longer gap between two polls counts as sleep. It is wall-clock time, because the monotonic clock may stop too. */
const SLEEP_MS = 5_000

const listeners = new Set<() => void>()
let timer: Timer | undefined

/** Sorted. Omits link-local IPv6 addresses, which come and go with every container. */
export function localIps(): string[] {
  try {
    const all = Object.values(networkInterfaces()).flatMap((entries = []) => entries.map(({ address }) => address))
    return all.filter((ip) => !ip.startsWith('fe80:')).sort()
  } catch {
    // Some sandboxes forbid the system call.
    return []
  }
}

/** Calls `listener` when the machine's addresses have changed or it has slept. Returns a function that unsubscribes. */
export function watchInterfaces(listener: () => void): () => void {
  if (listeners.size === 0) poll(localIps().join())
  listeners.add(listener)
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) timer?.cancel()
  }
}

function poll(before: string): void {
  const [since, usage] = [systemClock.now(), process.cpuUsage()]
  timer = systemClock.after(systemClock.align!(POLL_MS), () => {
    const ips = localIps().join()
    const gap = systemClock.now() - since
    // A process that has computed during the gap was only busy.
    const hasSlept = gap > SLEEP_MS && process.cpuUsage(usage).user / 1_000 < POLL_MS
    poll(ips)
    if (hasSlept || ips !== before) for (const listener of listeners) listener()
  })
}
