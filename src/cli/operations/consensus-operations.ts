/** Control operations behind `phoenix consensus`. */

import * as v from 'valibot'
import { MeshError } from '../../../protocols/errors.ts'
import type { Group } from '../../consensus/group.ts'
import type { ConsensusGroup, ConsensusStatus } from '../../consensus/types.ts'
import type { Node } from '../../node/node.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'

/** An item of the result of the `consensus` operation. */
export type GroupStatus = ConsensusStatus & { group: string }

const shape = v.object({ group: v.optional(v.string()), to: v.optional(v.string()) })
const changeShape = v.object({
  group: v.string(),
  add: v.optional(v.string()),
  remove: v.optional(v.string()),
  timeout: v.number()
})

/** Operations reject with `ERR_NO_CONSENSUS` if the group is not open, or `ERR_CONFIG` if it is ambiguous. */
export function consensusOperations(node: Node): Operations {
  return {
    consensus: (params): GroupStatus[] => {
      const { group } = parseParameters(shape, params)
      const companions = node.controlPlane().groups
      const own = (one: ConsensusGroup): GroupStatus => ({ group: one.name, ...one.status() })
      if (group === undefined) return [...node.consensusGroups().map(own), ...companions]
      const companion = companionOf(node, group)
      return [companion ?? own(groupOf(node, group))]
    },
    controlPlane: () => node.controlPlane(),
    safeToStop: () => node.safeToStop(),
    transferLeadership: async (params, signal) => {
      const { group, to } = parseParameters(shape, params)
      const one = groupOf(node, group)
      await one.transferLeadership(to, { signal })
      return { group: one.name }
    },
    changeMembers: async (params, signal) => {
      const { group, timeout, ...change } = parseParameters(changeShape, params)
      return { group, ...(await (groupOf(node, group) as Group).changeMembers(change, { signal, timeout })) }
    },
    snapshot: async (params, signal) => {
      const one = groupOf(node, parseParameters(shape, params).group)
      return { group: one.name, ...(await one.snapshot({ signal })) }
    }
  }
}

/** Returns the named group, or the only open group if no name is given. */
function groupOf(node: Node, name: string | undefined): ConsensusGroup {
  const groups = node.consensusGroups()
  const named = name === undefined ? groups : groups.filter((group) => group.name === name)
  if (named.length === 1) return named[0]!
  if (name !== undefined && companionOf(node, name) !== undefined) {
    const text = `The group "${name}" follows the control plane and manages itself. Use the group "control-plane".`
    throw new MeshError('ERR_CONFIG', text, { details: { key: 'group' } })
  }
  const names = groups.map((group) => JSON.stringify(group.name)).join(', ')
  if (named.length === 0) {
    const advice = groups.length === 0 ? '' : `. Its groups are: ${names}`
    const missing = name === undefined ? 'no group' : `no group ${JSON.stringify(name)}`
    throw new MeshError('ERR_NO_CONSENSUS', `this node has opened ${missing}${advice}`)
  }
  const text = `Several groups are open. Name one of: ${names}`
  throw new MeshError('ERR_CONFIG', text, { details: { key: 'group' } })
}

/** A group of the program hides a companion group of the same name. */
function companionOf(node: Node, name: string): GroupStatus | undefined {
  if (node.consensusGroups().some((group) => group.name === name)) return undefined
  return node.controlPlane().groups.find(({ group }) => group === name)
}
