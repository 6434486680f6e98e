/**
 * Assigns each test to a tier. Unit tests are fast unless their full title contains `[slow]`. Integration tests are
 * slow unless it contains `[fast]` and no `[slow]`. A new integration test therefore does not lengthen `npm test`.
 */

import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, resolve, sep } from 'node:path'
import { ROOT } from '../../test/kit/project.ts'
import { SLOW } from '../../test/kit/slow.ts'

/** Every test is either `fast` or `slow`. `medium` is every test that is not marked `[slow]`. */
export const TIERS = ['fast', 'slow', 'medium', 'all'] as const
export type Tier = (typeof TIERS)[number]

const FAST = /\[fast\]/
const STARTS_NODE_OR_PROCESS = /\b(?:createNode|createMesh|createLibp2p\w*|assemble|new Mesh)\(|'node:child_process'/
const RELATIVE_IMPORT = /^(?:import|export) (?!type )(?:[\w\s{},*]+ from )?'(\.[^']+\.ts)'/gm
const PRODUCT_FOLDERS = ['src', 'protocols'].map((folder) => join(ROOT, folder) + sep)

/**
 * Returns a lookahead that matches the full titles of the file's tests in the tier. Returns `undefined` if the tier
 * need not load the file. The fast and slow patterns are complements, so a misjudged file loses no test.
 */
export function titlesInTier(file: string, tier: Tier): string | undefined {
  if (tier === 'all') return ''
  const notSlow = `(?!${containing(SLOW)})`
  if (tier === 'medium') return notSlow

  const sources = scanWithHelpers(resolve(ROOT, file))
  const isUnit = !sources.some(({ startsNodeOrProcess }) => startsNodeOrProcess)
  if (!isUnit && !sources.some(({ hasFastMark }) => hasFastMark)) return tier === 'slow' ? '' : undefined
  const fast = isUnit ? notSlow : notSlow + containing(FAST)
  return tier === 'fast' ? fast : `(?!${fast})`
}

export function containing({ source }: RegExp): string {
  return `(?=[^]*${source})`
}

/** Scans the file and the helpers that it imports at any depth. */
function scanWithHelpers(file: string): Scan[] {
  const reached = new Set([file])
  for (const path of reached) for (const helper of scan(path).helpers) reached.add(helper)
  return Array.from(reached, scan)
}

interface Scan {
  readonly startsNodeOrProcess: boolean
  readonly hasFastMark: boolean
  readonly helpers: readonly string[]
}

const scans = new Map<string, Scan>()

function scan(path: string): Scan {
  const known = scans.get(path)
  if (known !== undefined) return known
  const text = readFileSync(path, 'utf8')
  // A missing helper is reported when a worker loads the file.
  const helpers = Array.from(text.matchAll(RELATIVE_IMPORT), ([, specifier]) => join(dirname(path), specifier!)).filter(
    (helper) => !PRODUCT_FOLDERS.some((folder) => helper.startsWith(folder)) && existsSync(helper)
  )
  const found = { startsNodeOrProcess: STARTS_NODE_OR_PROCESS.test(text), hasFastMark: FAST.test(text), helpers }
  scans.set(path, found)
  return found
}
