/** CPU profiles of the measured phase, for `--profile`. Child processes inherit the folder from the environment. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { join, resolve } from 'node:path'
import type { Job } from './types.ts'

const VARIABLE = 'BENCH_PROFILE'

let running: { session: Session; name: string } | undefined

export function enableProfiles(folder: string): void {
  mkdirSync(folder, { recursive: true })
  process.env[VARIABLE] = resolve(folder)
}

export function isProfiling(): boolean {
  return process.env[VARIABLE] !== undefined
}

/** The start of the file names of a job's profiles. */
export function profileName({ pattern, contender, released }: Job): string {
  return `${pattern}-${contender}${released ? '-release' : ''}`
}

export async function startProfile(name: string): Promise<void> {
  const session = new Session()
  session.connect()
  await session.post('Profiler.enable')
  await session.post('Profiler.start')
  running = { session, name }
}

/** Writes `NAME-PID.cpuprofile`. Does nothing if no profile is running. */
export async function saveProfile(): Promise<void> {
  if (running === undefined) return
  const { session, name } = running
  running = undefined
  const { profile } = await session.post('Profiler.stop')
  session.disconnect()
  writeFileSync(join(process.env[VARIABLE]!, `${name}-${process.pid}.cpuprofile`), JSON.stringify(profile))
}
