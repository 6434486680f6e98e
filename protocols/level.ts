/** The protocol level. Nodes and Python workers work together only if their levels are equal. See level.md. */

import { MeshError } from './errors.ts'

/** Raised once in each release that changes the wire. Releases before 0.6.0 announce none, which counts as level 0. */
export const PROTOCOL_LEVEL = 1
/** The package's version. It is only shown, and decides nothing. */
export const RELEASE = '0.6.0'

/** Uses a raw libp2p stream, because links depend on the level. */
export const LEVEL = '/phoenix/level/1.0.0'
export const MAX_VERSION_BYTES = 64

export interface Version {
  readonly level: number
  /** Undefined if the other side did not name it. */
  readonly release?: string | undefined
}

export function encodeVersion({ level, release }: Required<Version>): Uint8Array {
  return Buffer.from(`${level} ${release}`)
}

/** The release reaches logs and terminals, so it may have only the characters of a version number. */
export function decodeVersion(bytes: Uint8Array): Required<Version> {
  const [, level, release] = /^([1-9]\d{0,8}) ([\w.+-]+)$/.exec(Buffer.from(bytes).toString('latin1')) ?? []
  if (level === undefined) throw new MeshError('ERR_MALFORMED', 'The peer did not name a protocol level and a release.')
  return { level: Number(level), release: release! }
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
