/** Wildcard matching for access rules. Works like topic patterns, except that a lone `*` matches everything. */

import { covers, intersects } from '../../../base/core/topic-pattern.ts'

/** If `name` is itself a pattern, `pattern` must cover everything that it matches. */
export function matches(pattern: string, name: string): boolean {
  return pattern === name || pattern === '*' || covers(pattern, name)
}

/** Whether some name matches both arguments. For a literal name this equals `matches`. */
export function overlaps(pattern: string, name: string): boolean {
  return matches(pattern, name) || (hasWildcard(name) && intersects(pattern, name))
}

export function hasWildcard(pattern: string): boolean {
  return pattern.includes('*') || pattern.includes('>')
}
