/** The tree overlay, which each node computes from the membership view. */

import { hashText } from '../../base/core/hash.ts'
import type { Attach } from './attachments.ts'
import type { TopologyMember } from './topology.ts'

export interface TreeOptions {
  /** Children per node. Default 4. */
  fanout: number
  /** Maximum levels below the root. Excess nodes join the last level, exceeding the fanout. Default 6. */
  depth: number
}

const TREE_DEFAULTS: Readonly<TreeOptions> = { fanout: 4, depth: 6 }

/**
 * Selects a node's parent in a k-ary tree. The oldest member is the root. At each level a node's hash selects a branch,
 * headed by that branch's oldest member. A new node is therefore a leaf and moves no other node. When a node dies, one
 * node per level moves up, without coordination, as soon as the failure is detected.
 */
export function attachToTree(self: string, options: Partial<TreeOptions> = {}): Attach {
  const { fanout, depth } = { ...TREE_DEFAULTS, ...options }
  return (members) => {
    let branch = members.toSorted(byAge)
    let parent: string | undefined
    for (let level = 0; ; level++) {
      const [eldest] = branch
      if (eldest === undefined || eldest.peer === self) break
      parent = eldest.peer
      if (level === depth - 1) break
      const digit = digitOf(self, level, fanout)
      branch = branch.filter((member) => member !== eldest && digitOf(member.peer, level, fanout) === digit)
    }
    return parent === undefined ? [] : [parent]
  }
}

function byAge(a: TopologyMember, b: TopologyMember): number {
  return a.incarnation - b.incarnation || (a.peer < b.peer ? -1 : 1)
}

/** Each level has its own hash, because one hash has too few digits for large fanouts. */
function digitOf(peer: string, level: number, fanout: number): number {
  return hashText(`${level} ${peer}`) % fanout
}
