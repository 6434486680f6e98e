/** The protocol level. Nodes and Python workers work together only if their levels are equal. */

import { MeshError } from './errors.ts'

/** Raised once in each release that changes the wire. Releases before 0.6.0 announce none, which counts as level 0. */
export const PROTOCOL_LEVEL = 1
/** The package's version. It appears in error messages, and decides nothing. */
export const RELEASE = '0.6.0'

export interface Version {
  readonly level: number
  /** Undefined if the other side did not name it. */
  readonly release?: string | undefined
}

/** The refusal of another level. `other` and `self` name the two sides, such as "the worker" and "this gateway". */
export function incompatible(other: string, { level, release }: Version, self: string): MeshError {
  const theirs = release ?? (level === 0 ? '0.5.0 or earlier' : 'of an unknown version')
  const message =
    `${other} runs phoenix-mesh ${theirs} (protocol level ${level}), and ${self} runs ${RELEASE} ` +
    `(protocol level ${PROTOCOL_LEVEL}). To upgrade, stop all nodes, back up their data folders, ` +
    'install the same release on every node and Python worker, and start them.'
  return new MeshError('ERR_INCOMPATIBLE', message, { details: { level, ...(release !== undefined && { release }) } })
}
