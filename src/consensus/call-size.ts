import type { Call } from '../../protocols/consensus/messages.ts'
import { checkData, type DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import { StandaloneDecoder } from '../../protocols/envelope/header/standalone.ts'
import type { MeshError } from '../../protocols/errors.ts'
import { decodeCommand, partOf } from './core/state/command.ts'
import { publicationOf } from './total-order/sequence-reader.ts'

const publications = new StandaloneDecoder()

/**
 * Returns the error if a peer's command or query exceeds `limits.decodedBytes`. This is the only check: every replica
 * applies a committed command, whatever its own limit.
 */
export function sizeRefusal(call: Call, limit: DecodeLimit): MeshError | undefined {
  try {
    if ('question' in call) checkData(call.question, 'messagepack', limit)
    if (call.op !== 'propose') return undefined
    checkData(call.command, 'messagepack', limit)
    if (partOf(call.command) !== 'sequences') return undefined
    const publication = publicationOf(Object(decodeCommand(call.command).body).data)
    return publication && publications.refusal(publication.bytes, limit)
  } catch (error) {
    return error as MeshError
  }
}
