/** Applies a mutant to a source file as the module is loaded. */

import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import type { Mutant } from './types.ts'

const ROOT = new URL('../../../', import.meta.url)

/** Returns the mutated source. Throws unless the search text occurs exactly once. */
export function patched({ name, file, find, replace }: Mutant): string {
  const source = readFileSync(new URL(file, ROOT), 'utf8')
  const pieces = source.split(find)
  if (pieces.length !== 2) {
    throw new Error(
      `The search text of mutant "${name}" occurs ${pieces.length - 1} times in ${file}, but must occur once.`
    )
  }
  return pieces.join(replace)
}

/** Makes this process load the mutated source. Call it before the file is imported. */
export function installMutant(mutant: Mutant): void {
  const source = patched(mutant)
  const { href } = new URL(mutant.file, ROOT)
  registerHooks({
    load: (url, context, next) => (url === href ? { ...next(url, context), source } : next(url, context))
  })
}
