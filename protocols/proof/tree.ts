/** The 16-ary Merkle tree that lets one signature cover many messages. */

import nodeCrypto from 'node:crypto'
import { ARITY, HASH_BYTES, MAX_LEAVES } from './constants.ts'

const GROUP_BYTES = ARITY * HASH_BYTES
/** Scratch buffer for an inner node: the byte 1, then its children. */
const node = Buffer.alloc(1 + GROUP_BYTES, 1)

/**
 * Computes the root of one or more concatenated 32-byte leaves. Inner nodes hash with prefix 1 and leaves with prefix
 * 0, so they cannot be confused (RFC 9162 §2.1.1).
 */
export function rootOf(leaves: Uint8Array): Uint8Array {
  let level = leaves
  while (level.length > HASH_BYTES) level = above(level)
  return level
}

/** Returns a leaf's inclusion proof: its siblings at each level. */
export function branchOf(leaves: Uint8Array, index: number): Uint8Array {
  return branchIn(levelsOf(leaves), index)
}

/** Returns all levels, leaves first. Use it to compute many branches of one tree. */
export function levelsOf(leaves: Uint8Array): readonly Uint8Array[] {
  const levels = [leaves]
  while (levels.at(-1)!.length > HASH_BYTES) levels.push(above(levels.at(-1)!))
  return levels
}

export function branchIn(levels: readonly Uint8Array[], index: number): Uint8Array {
  const branch: Uint8Array[] = []
  let at = index
  for (const level of levels) {
    const start = at - (at % ARITY)
    const group = level.subarray(start * HASH_BYTES, start * HASH_BYTES + GROUP_BYTES)
    const own = (at - start) * HASH_BYTES
    branch.push(group.subarray(0, own), group.subarray(own + HASH_BYTES))
    at = start / ARITY
  }
  return Buffer.concat(branch)
}

/** Computes the root from a leaf and its branch. Returns undefined if the branch does not fit `index` and `size`. */
export function rootAbove(leaf: Uint8Array, index: number, size: number, branch: Uint8Array): Uint8Array | undefined {
  if (size > MAX_LEAVES || index >= size) return undefined
  const own = Buffer.from(leaf)
  let at = index
  let taken = 0
  for (let count = size; count > 1; count = Math.ceil(count / ARITY)) {
    const start = at - (at % ARITY)
    const before = (at - start) * HASH_BYTES
    const others = (Math.min(count - start, ARITY) - 1) * HASH_BYTES
    const neighbours = branch.subarray(taken, (taken += others))
    if (neighbours.length < others) return undefined
    const group = Buffer.concat([neighbours.subarray(0, before), own, neighbours.subarray(before)])
    writeNode(own, 0, group)
    at = start / ARITY
  }
  return taken === branch.length ? own : undefined
}

function above(level: Uint8Array): Uint8Array {
  const nodes = Buffer.allocUnsafe(Math.ceil(level.length / GROUP_BYTES) * HASH_BYTES)
  for (let at = 0, to = 0; at < level.length; at += GROUP_BYTES, to += HASH_BYTES) {
    writeNode(nodes, to, level.subarray(at, at + GROUP_BYTES))
  }
  return nodes
}

function writeNode(out: Buffer, at: number, children: Uint8Array): void {
  node.set(children, 1)
  out.write(nodeCrypto.hash('sha256', node.subarray(0, 1 + children.length), 'binary'), at, HASH_BYTES, 'latin1')
}
