import { hashText } from '../../base/core/hash.ts'
import type { Attach } from './attachments.ts'
import type { TopologyMember } from './topology.ts'

export interface TreeOptions {
  /** Children of a node. Default 4 (the specification's). */
  fanout: number
  /** Levels below the root; nodes that find no place there hang on the last one's, beyond its fanout. Default 6 (the specification's). */
  depth: number
}

const TREE_DEFAULTS: Readonly<TreeOptions> = { fanout: 4, depth: 6 }

/**
 * A k-ary tree that follows from who lives: the eldest is its root, and a node's hash says digit by digit which branch it
 * belongs to, below the eldest of that branch. So a newcomer is a leaf and moves nobody, and where a node dies one node of each
 * level below takes its elder's place: nothing has to be agreed, and it heals as fast as its death is known.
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

/** Another hash for each level: one has not digits enough for every fanout. */
function digitOf(peer: string, level: number, fanout: number): number {
  return hashText(`${level} ${peer}`) % fanout
}
