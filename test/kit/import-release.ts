/** Loads an earlier release into the test process. */

import { importFrom } from '../../scripts/upgrade/fixtures.ts'
import type * as phoenix from '../../src/index.ts'

const LOAD_REPORTER = 'src/routing/load-reporter.ts'

/** Imports a module of the release. Its nodes publish no load, for the reason given in `no-load-reports.ts`. */
export async function importRelease<T = typeof phoenix>(root: string, path?: string): Promise<T> {
  const { LoadReporter } = await importFrom<{ LoadReporter: { prototype: { start(): void } } }>(root, LOAD_REPORTER)
  LoadReporter.prototype.start = () => {}
  return importFrom<T>(root, path)
}
