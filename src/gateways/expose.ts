/** The `expose` option of the MCP and A2A bridges: agent names, or patterns as in access rules. */

import * as v from 'valibot'
import { MAX_PATTERNS } from '../../protocols/discovery/constants.ts'
import { matches } from '../security/authorization/core/pattern.ts'

const PATTERN = 'must be an agent name or a pattern such as "tools.*", "tools.>" or "*"'

export const exposeSchema = v.pipe(
  v.array(
    v.pipe(v.string(PATTERN), v.maxLength(255, PATTERN), v.check(isPattern, PATTERN)),
    'must be a list of agent names or patterns'
  ),
  v.maxLength(MAX_PATTERNS, `must have at most ${MAX_PATTERNS} entries`)
)

/** The node's own `phoenix.` agents are never exposed. */
export function isExposed(patterns: readonly string[], agent: string): boolean {
  return !agent.startsWith('phoenix.') && patterns.some((pattern) => matches(pattern, agent))
}

/** A wildcard must be a whole segment. `tool*` would silently match nothing, and so would the list `a, b`. */
function isPattern(text: string): boolean {
  if (text.includes(',')) return false
  return text
    .split('.')
    .every((part, index, all) => part === '*' || (part === '>' && index === all.length - 1) || /^[^*>]+$/.test(part))
}

/** The tag of a mesh agent that stands for a remote A2A agent and understands the extensions of `a2a/conventions.ts`. */
export const RELAY_TAG = 'a2a-relay'
