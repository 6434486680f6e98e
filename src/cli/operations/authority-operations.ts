/** Control operations behind `phoenix auth`. */

import * as v from 'valibot'
import type { Node } from '../../node/node.ts'
import { explainAccess } from '../../security/authorization/core/explain.ts'
import { ACTIONS } from '../../security/authorization/core/types.ts'
import type { DelegateOptions } from '../../security/authorization/delegate.ts'
import { openRules, rulesIn } from '../../security/authorization/rules.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'

const text = v.optional(v.string())
const checkParameters = v.object({
  from: v.string(),
  action: v.picklist(ACTIONS),
  to: v.string(),
  type: text,
  zone: text,
  role: text
})
const delegateParameters = v.object({
  agent: v.string(),
  name: v.string(),
  peer: v.string(),
  options: v.record(v.string(), v.unknown())
})

export function authorityOperations(node: Node): Operations {
  return {
    rules: () => node.authority.rules,
    revocationLists: () => node.authority.revocationLists() ?? null,
    checkAuthority: (params) => {
      const { from, action, to, ...more } = parseParameters(checkParameters, params)
      return node.authority.explain(from, action, to, more)
    },
    delegate: (params) => {
      const { agent, name, peer, options } = parseParameters(delegateParameters, params)
      return node.authority.delegate(agent, { name, peer }, options as unknown as DelegateOptions)
    }
  }
}

/** Operations on a rules file, without a node. Rejects with `ERR_CONFIG` if the file is invalid. */
export async function fileOperations(path: string): Promise<Operations> {
  const file = await openRules(path)
  const rules = rulesIn(file.text, path)
  return {
    rules: () => rules,
    checkAuthority: (params) => explainAccess(rules, parseParameters(checkParameters, params))
  }
}
