import { covers } from '../../../base/core/topic-pattern.ts'

/**
 * Whether what a rule says matches a name; where `name` is itself a pattern of topics, all that this matches. As patterns of topics do,
 * but that `*` alone stands for everything.
 */
export function matches(pattern: string, name: string): boolean {
  return pattern === name || pattern === '*' || covers(pattern, name)
}

/** Whether what a rule says matches anything that `name` does: of a plain name the same as `matches`. */
export function overlaps(pattern: string, name: string): boolean {
  if (matches(pattern, name)) return true
  if (!isWide(name)) return false
  const [one, other] = [pattern.split('.'), name.split('.')]
  for (let i = 0; i < one.length && i < other.length; i++) {
    if (one[i] === '>' || other[i] === '>') return true
    if (one[i] !== other[i] && one[i] !== '*' && other[i] !== '*') return false
  }
  return one.length === other.length
}

export function isWide(pattern: string): boolean {
  return pattern.includes('*') || pattern.includes('>')
}
