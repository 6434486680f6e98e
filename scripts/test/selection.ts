/** Selects the test files and titles of a run. */

import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { MISSING_PROGRAM } from '../../test/kit/programs.ts'
import { ROOT } from '../../test/kit/project.ts'
import { FEATURES } from './features.ts'
import type { Assignment } from './report.ts'
import { containing, type Tier, titlesInTier } from './tiers.ts'

export interface Selection {
  /** Features or parts of paths. An empty list selects every file. */
  readonly words: readonly string[]
  readonly tier: Tier
  /** Selects only the tests that are skipped because a program is missing. */
  readonly onlyMissingPrograms?: boolean
}

/** This file has the simulations of all features, so a feature selects its tests by title. */
const SCENARIOS = 'test/simulation/scenarios.spec.ts'

export function select({ words, tier, onlyMissingPrograms = false }: Selection): Assignment[] {
  const features = words.filter((word) => Object.hasOwn(FEATURES, word))
  const parts = words.filter((word) => !features.includes(word)).map((word) => word.replace(/^\.\//, ''))
  const names = features.flatMap((feature) => FEATURES[feature]!)
  const ofFeatures = names.length === 0 ? undefined : new RegExp(`\\b(?:${names.join('|')})`)

  return globSync('test/**/*.spec.ts', { cwd: ROOT })
    .map((file) => file.replaceAll('\\', '/'))
    .sort()
    .filter((file) => !onlyMissingPrograms || readFileSync(join(ROOT, file), 'utf8').includes('/programs.ts'))
    .flatMap((file) => {
      const inTier = titlesInTier(file, tier)
      if (inTier === undefined) return []
      const titles = `^${inTier}${onlyMissingPrograms ? containing(MISSING_PROGRAM) : ''}`
      const isSelected =
        words.length === 0 ||
        parts.some((part) => file.includes(part)) ||
        features.some((feature) => file.startsWith(`test/${feature}/`)) ||
        ofFeatures?.test(file)
      if (isSelected) return [{ file, titles }]
      return file === SCENARIOS && ofFeatures !== undefined ? [{ file, titles: titles + containing(ofFeatures) }] : []
    })
}
