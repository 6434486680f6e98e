/** Decides which revocation list replaces which. Every node reaches the same set, in whatever order the lists arrive. */

import type { ListSummary } from '../../../../protocols/roles/messages.ts'

/**
 * Whether `a` makes `b` obsolete. This is a strict partial order. A delta list has only the changes since its base, so
 * it replaces neither a complete list nor a delta list with an earlier base.
 */
export function replaces(a: ListSummary, b: ListSummary): boolean {
  if (a.series !== b.series || compareHex(a.base, b.base) > 0) return false
  // Times have whole seconds, so two lists without numbers can tie. The longer one is then the later one.
  const order = compareHex(a.number, b.number) || compareHex(b.base, a.base) || a.issued - b.issued
  return (order || a.entries - b.entries || compareHex(a.id, b.id)) > 0
}

/** Whether the list adds anything to those that are held. */
export function isNews(list: ListSummary, held: readonly ListSummary[]): boolean {
  return !held.some((other) => other.id === list.id || replaces(other, list))
}

/** An absent number is the empty string, and comes first. */
function compareHex(a: string, b: string): number {
  return a.length - b.length || Number(a > b) - Number(a < b)
}
