/** Starts Chromium for playwright-core, which brings no browser of its own. */

import type { Browser } from 'playwright-core'
import { FULL_PATH, findProgram } from './search-path.ts'

/** The last four keep Chromium from contacting its vendor. */
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync'
]

export async function launchBrowser(): Promise<Browser> {
  const executablePath = findProgram('chromium')
  if (executablePath === undefined) throw new Error('Chromium was not found. Install it, or set CHROMIUM to its path.')
  // Loading takes half a second, which a run without browser tests should not pay.
  const { chromium } = await import('playwright-core')
  // The executable is usually a shell script that runs other programs.
  return chromium.launch({ executablePath, args: FLAGS, env: { ...process.env, PATH: FULL_PATH } })
}
