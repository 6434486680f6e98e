/** A private network namespace with only loopback, for programs that would otherwise use the machine's network. */
import { spawnSync } from 'node:child_process'
import { networkInterfaces } from 'node:os'
import type { NetworkLocation } from './lossy.ts'

/** Root needs no user namespace, which some systems forbid. */
const USER = process.getuid?.() === 0 ? [] : ['--map-root-user']

/** The children of the process share its namespace, which ends with the last of them. */
export const ISOLATED: NetworkLocation = {
  execPath: 'unshare',
  execArgv: [...USER, '--net', '/bin/sh', '-c', 'ip link set lo up && exec "$@"', 'sh', process.execPath]
}

/** Names the missing prerequisite, or returns undefined if this machine can isolate a process. */
export function missingForIsolation(): string | undefined {
  const { status } = spawnSync(ISOLATED.execPath, [...ISOLATED.execArgv, '--version'], { stdio: 'ignore' })
  return status === 0 ? undefined : 'a network namespace, made with unshare and ip'
}

export function assertIsolated(program: string): void {
  const others = Object.keys(networkInterfaces()).filter((name) => name !== 'lo')
  if (others.length > 0) throw new Error(`${program} could reach ${others.join(', ')}. Set "isolated" in its job.`)
}
