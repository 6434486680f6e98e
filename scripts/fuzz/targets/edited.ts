/**
 * Structure-aware fuzzing. Mutations of encoded bytes seldom change the type of a member and keep the syntax valid, so
 * these targets read their input as a list of edits to a valid value.
 */

import { type Reading, type Target, target } from './target.ts'

/** More edits would leave few values valid. */
const MAX_EDITS = 4

/** `undefined` removes a member. An object with its own `toString` cannot be converted to text. */
const ODD_VALUES: readonly unknown[] = [
  ...[undefined, null, true, false, 0, 1, -1, 0.5, 2 ** 31, 2 ** 53 - 1, 1e300],
  ...['', '*', '__proto__', '\ud83d', 'é'.repeat(600), [], [null], {}, { toString: 1 }]
]

type Member = readonly [parent: Record<string, unknown>, key: string]

interface EditedReading extends Pick<Reading<unknown>, 'name' | 'codes'> {
  readonly samples: readonly object[]
  readonly read: (value: object) => unknown
}

/**
 * The first byte of an input selects a sample. Each further pair of bytes selects one of its members and a replacement,
 * which is an odd value or any member of any sample.
 */
export function editedTarget({ samples, read, ...reading }: EditedReading): Target {
  const known = samples.flatMap(membersIn).map(([parent, key]) => parent[key])
  const replacements = [...new Set([...ODD_VALUES, ...known])]
  return target({
    ...reading,
    inputs: samples.map((_, index) => Uint8Array.of(index)),
    read(input) {
      const value = structuredClone(samples[(input[0] ?? 0) % samples.length]!)
      const members = membersIn(value)
      for (let at = 1; at + 1 < input.length && at < 2 * MAX_EDITS; at += 2) {
        const [parent, key] = members[input[at]! % members.length]!
        parent[key] = structuredClone(replacements[input[at + 1]! % replacements.length])
        if (parent[key] === undefined && !Array.isArray(parent)) delete parent[key]
      }
      return read(value)
    }
  })
}

function membersIn(value: unknown): Member[] {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return []
  return Object.entries(value).flatMap(([key, member]) => [[value, key] as Member, ...membersIn(member)])
}
