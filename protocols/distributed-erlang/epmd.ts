/** Codec for the Erlang port mapper (EPMD). `name` is the part of a node name before the `@`. */

import { MeshError } from '../errors.ts'
import { DISTRIBUTION_VERSION, HIDDEN_NODE } from './constants.ts'
import type { Registration } from './messages.ts'

const Request = { names: 110, alive: 120, port: 122 } as const
const Reply = { aliveExtended: 118, port: 119, alive: 121 } as const

/** `ALIVE2_REQ`: the node is registered as long as the connection lasts. */
export function encodeAlive({ name, port }: Registration): Uint8Array {
  const text = Buffer.from(name)
  const body = Buffer.alloc(13 + text.length)
  body[0] = Request.alive
  body.writeUInt16BE(port, 1)
  body[3] = HIDDEN_NODE
  body.writeUInt16BE(DISTRIBUTION_VERSION, 5)
  body.writeUInt16BE(DISTRIBUTION_VERSION, 7)
  body.writeUInt16BE(text.length, 9)
  text.copy(body, 11)
  return sized(body)
}

/** `PORT_PLEASE2_REQ` */
export function encodePortPlease(name: string): Uint8Array {
  return sized(Buffer.concat([Uint8Array.of(Request.port), Buffer.from(name)]))
}

/** `NAMES_REQ` */
export function encodeNames(): Uint8Array {
  return sized(Buffer.of(Request.names))
}

function sized(body: Buffer): Uint8Array {
  const head = Buffer.alloc(2)
  head.writeUInt16BE(body.length)
  return Buffer.concat([head, body])
}

/** Returns the assigned creation, or undefined for an incomplete reply. Throws `ERR_LISTEN` if the name is taken. */
export function decodeAlive(reply: Buffer): number | undefined {
  const extended = reply[0] === Reply.aliveExtended
  if (reply.length > 0 && !extended && reply[0] !== Reply.alive) throw invalidReply()
  if (reply.length < (extended ? 6 : 4)) return undefined
  if (reply[1] !== 0)
    throw new MeshError(
      'ERR_LISTEN',
      'A node with that name is already registered with the port mapper. Choose another name.'
    )
  return extended ? reply.readUInt32BE(2) : reply.readUInt16BE(2)
}

/** Requires a complete reply. Returns undefined if the node is unknown or has no compatible version. */
export function decodePort(reply: Buffer): number | undefined {
  if (reply[0] !== Reply.port) throw invalidReply()
  if (reply[1] !== 0) return undefined
  if (reply.length < 10) throw invalidReply()
  const [highest, lowest] = [reply.readUInt16BE(6), reply.readUInt16BE(8)]
  return lowest <= DISTRIBUTION_VERSION && DISTRIBUTION_VERSION <= highest ? reply.readUInt16BE(2) : undefined
}

/** Requires a complete reply, which starts with the port mapper's own port. */
export function decodeNames(reply: Buffer): Registration[] {
  if (reply.length < 4) throw invalidReply()
  const lines = reply.toString('utf8', 4).matchAll(/^name (.+) at port (\d+)$/gm)
  return Array.from(lines, ([, name, port]) => ({ name: name!, port: Number(port) }))
}

function invalidReply(): MeshError {
  return new MeshError('ERR_PROTOCOL', 'The reply is not from an Erlang port mapper. Check the EPMD port.')
}
