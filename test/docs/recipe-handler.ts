import assert from 'node:assert/strict'
import { stripTypeScriptTypes } from 'node:module'
import type { Receiver } from '../../src/index.ts'
import { readRepositoryFile } from '../kit/markdown.ts'

/** Compiles a handler as `page` prints it. `scope` has the variables that it uses. */
export function recipeHandler(name: string, scope: Record<string, unknown>, page = 'docs/recipes.md'): Receiver {
  const [source] = new RegExp(`^const ${name}: Receiver = .*?^}.*?$`, 'ms').exec(readRepositoryFile(page)) ?? []
  assert(source !== undefined, `${page} has no handler "${name}".`)
  return new Function(...Object.keys(scope), `${stripTypeScriptTypes(source)}\nreturn ${name}`)(...Object.values(scope))
}
