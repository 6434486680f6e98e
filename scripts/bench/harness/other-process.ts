/** Reads the CPU time, memory and connections of a process from /proc. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

/** USER_HZ, the CPU ticks per second in `/proc`. It is the same on all platforms that Node supports. */
const TICKS = 100

const CPU_FIELDS = /^\d+ \(.*\) (?:\S+ ){11}(\d+) (\d+) /s
const PEAK_LINE = /^VmHWM:\s+(\d+) kB$/m
const ESTABLISHED = '01'

/** User and system time since it started, in seconds, to 10 ms. */
export function cpuSecondsOf(pid: number): number {
  const [user, system] = figures(pid, 'stat', CPU_FIELDS)
  return (user! + system!) / TICKS
}

/** Largest resident set since it started. */
export function peakMiBOf(pid: number): number {
  return figures(pid, 'status', PEAK_LINE)[0]! / 1024
}

/** This process's largest resident set. On Linux, `maxRSS` would be at least the size of the parent. */
export function ownPeakMiB(): number {
  return process.platform === 'linux' ? peakMiBOf(process.pid) : process.resourceUsage().maxRSS / 1024
}

/** Its established TCP connections over IPv4. */
export function connectionsOf(pid: number): number {
  const open = new Set(readdirSync(`/proc/${pid}/fd`).map((fd) => targetOf(`/proc/${pid}/fd/${fd}`)))
  const sockets = readFileSync(`/proc/${pid}/net/tcp`, 'latin1').split('\n')
  return sockets
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === ESTABLISHED && open.has(`socket:[${fields[9]}]`)).length
}

/** The descriptor may have been closed since it was listed. */
function targetOf(descriptor: string): string | undefined {
  try {
    return readlinkSync(descriptor)
  } catch {
    return undefined
  }
}

function figures(pid: number, file: string, pattern: RegExp): number[] {
  const found = pattern.exec(readFileSync(`/proc/${pid}/${file}`, 'latin1'))
  if (found === null) throw new Error(`/proc/${pid}/${file} is not as expected`)
  return found.slice(1).map(Number)
}
