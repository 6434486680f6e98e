import { LATEST_RELEASE, releaseRoot } from '../../release.ts'

/** Returns the root of the sources that a `released` job runs: by default `BENCH_BASE`, or else the latest release. */
export function baselineRoot(commit: string = process.env['BENCH_BASE'] ?? LATEST_RELEASE): string {
  // The copy is cached under this name, so the name must never mean another commit.
  if (!/^[0-9a-f]{40}$/.test(commit)) {
    throw new Error(`BENCH_BASE must be a full commit id, not "${commit}". Use the output of "git rev-parse".`)
  }
  return releaseRoot(commit)
}
