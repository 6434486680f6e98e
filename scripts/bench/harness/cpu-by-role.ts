import { cpuSecondsOf } from './other-process.ts'

/** Returns a function that gives the CPU time of each role's processes since this call, per message. */
export function watchCpu(pidsByRole: Record<string, number[]>): (messages: number) => Record<string, number> {
  const roles = Object.entries(pidsByRole)
  const read = (): number[] => roles.map(([, pids]) => pids.reduce((sum, pid) => sum + cpuSecondsOf(pid), 0))
  const before = read()
  return (messages) =>
    Object.fromEntries(read().map((now, i) => [`${roles[i]![0]} CPU µs`, ((now - before[i]!) * 1e6) / messages]))
}
