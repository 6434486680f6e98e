/** Selects the test files and titles of a run. */

import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { MISSING_PROGRAM } from '../../test/kit/programs.ts'
import { ROOT } from '../../test/kit/project.ts'
import { SLOW } from '../../test/kit/slow.ts'
import { FEATURES } from './features.ts'
import type { Assignment } from './report.ts'

export const TIERS = ['fast', 'slow', 'all'] as const
export type Tier = (typeof TIERS)[number]

export interface Selection {
  /** Features or parts of paths. An empty list selects every file. */
  readonly words: readonly string[]
  readonly tier: Tier
  /** Selects only the tests that are skipped because a program is missing. */
  readonly onlyMissingPrograms?: boolean
}

/** This file has the simulations of all features, so a feature selects its tests by title. */
const SCENARIOS = 'test/simulation/scenarios.spec.ts'

/** The fast and slow tiers have complementary patterns, so every test is in exactly one of them. */
const TITLES: Record<Tier, string> = { fast: `(?![^]*${SLOW.source})`, slow: containing(SLOW), all: '' }

export function select({ words, tier, onlyMissingPrograms = false }: Selection): Assignment[] {
  const features = words.filter((word) => Object.hasOwn(FEATURES, word))
  const parts = words.filter((word) => !features.includes(word)).map((word) => word.replace(/^\.\//, ''))
  const names = features.flatMap((feature) => FEATURES[feature]!)
  const ofFeatures = names.length === 0 ? undefined : new RegExp(`\\b(?:${names.join('|')})`)
  const titles = `^${TITLES[tier]}${onlyMissingPrograms ? containing(MISSING_PROGRAM) : ''}`

  return globSync('test/**/*.spec.ts', { cwd: ROOT })
    .map((file) => file.replaceAll('\\', '/'))
    .sort()
    .filter((file) => !onlyMissingPrograms || readFileSync(join(ROOT, file), 'utf8').includes('/programs.ts'))
    .flatMap((file) => {
      const isSelected =
        words.length === 0 ||
        parts.some((part) => file.includes(part)) ||
        features.some((feature) => file.startsWith(`test/${feature}/`)) ||
        ofFeatures?.test(file)
      if (isSelected) return [{ file, titles }]
      return file === SCENARIOS && ofFeatures !== undefined ? [{ file, titles: titles + containing(ofFeatures) }] : []
    })
}

function containing({ source }: RegExp): string {
  return `(?=[^]*${source})`
}
