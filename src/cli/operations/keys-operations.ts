import * as v from 'valibot'
import type { Node } from '../../node/node.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'

const agent = v.object({ agent: v.string() })
const key = v.object({ key: v.string() })

/** Control operations behind `phoenix keys list`, `rotate` and `revoke`. */
export function keysOperations(node: Node): Operations {
  return {
    keys: () => node.keys.list(),
    revokedKeys: () => node.keys.revoked(),
    rotateKey: (params) => node.keys.rotate(parseParameters(agent, params).agent),
    revokeKey: (params) => node.keys.revoke(parseParameters(key, params).key)
  }
}
