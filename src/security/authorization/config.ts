/** Schema of the `authority` option. */

import * as v from 'valibot'
import { ACTIONS } from './core/types.ts'

const NAME = 'must be a string of 1 to 512 characters'
const PATTERN = `${NAME}, with * and > only as whole tokens and > only at the end`
const RULES = 'must be a list of rules, or the path of a file of them'

/** Also accepts a PeerId object. Malformed wildcards are rejected, because they would silently disable a deny rule. */
const pattern = v.pipe(
  v.custom<string | { toString(): string }>(
    (input) => typeof input === 'string' || (typeof input === 'object' && input !== null && 'toMultihash' in input),
    PATTERN
  ),
  v.transform(String),
  v.minLength(1, PATTERN),
  v.maxLength(512, PATTERN),
  v.check(isPattern, PATTERN)
)

const rule = v.strictObject(
  {
    effect: v.picklist(['allow', 'deny'], "must be 'allow' or 'deny'"),
    action: v.picklist([...ACTIONS, '*'], `must be '*' or one of ${ACTIONS.join(', ')}`),
    from: pattern,
    to: pattern,
    type: v.optional(pattern),
    zone: v.optional(pattern)
  },
  'must be a rule: { effect, action, from, to, type?, zone? }'
)

export const rules = v.pipe(v.array(rule, RULES), v.readonly())

/** A list of rules, or the path of a rules file. */
export const authority = v.lazy((given) =>
  typeof given === 'string' ? v.pipe(v.string(), v.minLength(1, RULES)) : rules
)

function isPattern(pattern: string): boolean {
  const tokens = pattern.split('.')
  return tokens.every((token, i) => (token === '>' ? i === tokens.length - 1 : token === '*' || !/[*>]/.test(token)))
}
