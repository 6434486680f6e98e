/** The two-process benchmarks with the released node in place of the working tree's. It needs a process of its own. */
import { registerHooks } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { LATEST_RELEASE, releaseRoot } from '../../release.ts'
import type { Contender } from '../harness/types.ts'

const current = import.meta.resolve('../../../src/index.ts')
const released = pathToFileURL(join(releaseRoot(LATEST_RELEASE), 'src/index.ts')).href
let redirected = false

const hooks = registerHooks({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context)
    if (resolved.url !== current) return resolved
    redirected = true
    return { ...resolved, url: released }
  }
})
export const release: Contender = (await import('./pair.ts')).ours
export const releaseJobs: Contender = (await import('./jobs/throughput.ts')).throughput
// Forked voters inherit it.
process.env['BENCH_VOTER_SOURCE'] = released
hooks.deregister()
if (!redirected) throw new Error('Cannot measure the release: this process has already loaded the working tree.')
