/** Wildcard matching for access rules. Works like topic patterns, except that a lone `*` matches everything. */

import { covers } from '../../../base/core/topic-pattern.ts'

/** If `name` is itself a pattern, `pattern` must cover everything that it matches. */
export function matches(pattern: string, name: string): boolean {
  return pattern === name || pattern === '*' || covers(pattern, name)
}

/** Whether some name matches both arguments. For a literal name this equals `matches`. */
export function overlaps(pattern: string, name: string): boolean {
  if (matches(pattern, name)) return true
  if (!hasWildcard(name)) return false
  const [one, other] = [pattern.split('.'), name.split('.')]
  for (let i = 0; i < one.length && i < other.length; i++) {
    if (one[i] === '>' || other[i] === '>') return true
    if (one[i] !== other[i] && one[i] !== '*' && other[i] !== '*') return false
  }
  return one.length === other.length
}

export function hasWildcard(pattern: string): boolean {
  return pattern.includes('*') || pattern.includes('>')
}
