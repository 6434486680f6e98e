import { resolve } from 'node:path'
import { baselineRoot } from './baseline.ts'
import { ISOLATED } from './isolation.ts'
import { Forked } from './process.ts'
import type { Job } from './types.ts'

const WORKING_TREE = resolve(import.meta.dirname, '../../..')

/** Idle child processes that can be reused, by entry point. They exit with the parent. */
const idle = new Map<string, Forked<unknown>[]>()

/** Returns a new process, or an idle one from earlier measurements if the job allows that. */
export function acquireProcess<Calls>(entry: URL, job: Job, deadline?: number): Forked<Calls> {
  const { used, released, facesRelease, isolated } = job
  if (isolated) return new Forked<Calls>(entry, deadline, ISOLATED)
  if (released || facesRelease) {
    // Installs the release, if necessary, before a deadline starts. The child's own children inherit its arguments.
    const root = released ? baselineRoot() : WORKING_TREE
    const hook = `${import.meta.resolve('./use-release.ts')}?${new URLSearchParams({ root })}`
    return new Forked<Calls>(entry, deadline, { execArgv: ['--import', hook] })
  }
  const known = used ? idle.get(entry.href)?.pop() : undefined
  known?.hold(true)
  return (known as Forked<Calls> | undefined) ?? new Forked<Calls>(entry, deadline)
}

/** Returns a process to the pool. Call only after a successful measurement. */
export function releaseProcess(entry: URL, child: Forked<unknown>): void {
  child.hold(false)
  const others = idle.get(entry.href)
  if (others === undefined) idle.set(entry.href, [child])
  else others.push(child)
}
