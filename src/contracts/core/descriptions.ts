/** Matches and merges agent descriptions, and derives their directory keys. */

import type { AgentDescription, Query } from '../../../protocols/discovery/messages.ts'
import { hasWildcard, matches } from '../../security/authorization/core/pattern.ts'

/** Agent names have no control characters, so these keys cannot collide with them. */
const ANY_KEY = '\0any'
/** At four bytes each, this many code points still fit a directory name. */
const KEY_CHARACTERS = 60

export function satisfies({ name, tags, operations }: AgentDescription, { names, tag, type }: Query): boolean {
  return (
    (names === undefined || names.some((pattern) => matches(pattern, name))) &&
    (tag === undefined || tags.includes(tag)) &&
    operations.some((operation) => type === undefined || operation.type === type)
  )
}

/** Returns one description per name, sorted. Instances that differ give the union, and the first wins a conflict. */
export function merge(descriptions: Iterable<AgentDescription>): AgentDescription[] {
  const merged = Array.from(Map.groupBy(descriptions, ({ name }) => name).values(), (group) => {
    if (group.length === 1) return group[0]!
    const operations = Map.groupBy(
      group.flatMap((each) => each.operations),
      ({ kind, type }) => `${kind === 'message'} ${type}`
    )
    return {
      ...(group.find((each) => each.description !== undefined) ?? group[0]!),
      tags: [...new Set(group.flatMap((each) => each.tags))],
      operations: Array.from(operations.values(), (same) => {
        const operation = same.find((each) => each.input) ?? same[0]!
        // A repeated call may run on any instance.
        return operation.idempotent && !same.every((each) => each.idempotent)
          ? { ...operation, idempotent: false }
          : operation
      }),
      instances: group.reduce((sum, each) => sum + each.instances, 0)
    }
  })
  return merged.sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** The directory keys that a host of this agent provides, besides its name. */
export function providedKeys({ tags, operations }: AgentDescription): string[] {
  const described = operations.filter(({ digest }) => digest === undefined)
  return [ANY_KEY, ...tags.map((tag) => keyOf('tag', tag)), ...described.map(({ type }) => keyOf('type', type))]
}

/** The most selective directory keys that cover a query. */
export function lookupKeys({ names, tag, type }: Query): readonly string[] {
  const exact = names?.filter((name) => !hasWildcard(name)) ?? []
  if (exact.length === names?.length) return exact
  if (tag !== undefined) return [keyOf('tag', tag)]
  return type === undefined ? [ANY_KEY, ...exact] : [keyOf('type', type)]
}

function keyOf(kind: string, value: string): string {
  return `\0${kind}/${[...value].slice(-KEY_CHARACTERS).join('')}`
}
