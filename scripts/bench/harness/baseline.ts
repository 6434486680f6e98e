import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { LATEST_RELEASE, releaseRoot } from '../../release.ts'

/** Returns the root of the sources that a `released` job runs: `BENCH_BASE`, or else the latest release. */
export function baselineRoot(): string {
  const commit = process.env['BENCH_BASE'] ?? LATEST_RELEASE
  // The copy is cached under this name, so the name must never mean another commit.
  if (!/^[0-9a-f]{40}$/.test(commit)) {
    throw new Error(`BENCH_BASE must be a full commit id, not "${commit}". Use the output of "git rev-parse".`)
  }
  return releaseRoot(commit)
}

/** Names those sources. `BENCH_BASE` is named by its commit, because it may have the working tree's version. */
export function baselineName(): string {
  return process.env['BENCH_BASE']?.slice(0, 8) ?? versionOf(baselineRoot())
}

/** Returns the version of the package in `root`, by default the working tree. */
export function versionOf(root: string = join(import.meta.dirname, '../../..')): string {
  return JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).version
}
