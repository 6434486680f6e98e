/** Offline verification of a signed message's `security.proof`. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Extra } from '../../../protocols/envelope/header/outgoing.ts'
import { readData } from '../../../protocols/envelope/header/read-data.ts'
import { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { isForged } from '../../../protocols/envelope/message/source.ts'
import { validateMessage } from '../../../protocols/envelope/message/validate.ts'
import { unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { decodeProof, signedBy } from '../../../protocols/proof/codec.ts'
import type { Statement } from '../../../protocols/proof/leaf.ts'
import { CONTEXT } from '../../../protocols/sealed/constants.ts'
import { CONTEXT_BYTES, CONTEXT_TIME_AT, TIME_BYTES } from '../../../protocols/secure-channel/constants.ts'
import { openCertificate, untrusted, verifies } from './certificate.ts'

/** What a proof establishes to a third party. */
export interface ProvenMessage {
  /** PeerId of the host that certified the agent. */
  readonly peer: string
  readonly agent: string
  /** Id of the agent's key. */
  readonly key: string
  /** Signing time as Unix time in ms, by that host's clock. */
  readonly time: number
  /** The signed message. The trace is excluded, because hosts change it in transit. */
  readonly message: Message
}

const EMPTY = new Uint8Array(0)

/** Throws `ERR_UNTRUSTED` or `ERR_MALFORMED`. */
export function verifyProof(blob: Uint8Array, isRevoked: (peer: string, key: string) => boolean): ProvenMessage {
  const proof = decodeProof(blob)
  const certificate = openCertificate(proof.certificate, () => undefined)
  const { id: key, peer, agent, from, until } = certificate
  const input = signedBy(proof)
  if (input === undefined || !verifies(certificate, input, proof.signature)) {
    throw untrusted(`The proof is not signed by ${agent} of ${peer}`, { peer, agent })
  }
  const time = timeIn(proof.context)
  if (time < from || time >= until)
    throw untrusted(`The key of ${agent} was not valid at the time of signing`, { peer, agent })
  if (isRevoked(peer, key)) throw untrusted(`the key of ${agent} is revoked`, { peer, agent })
  const message = read(proof.statement)
  if (isForged(message.source, peer))
    throw untrusted(`${peer} may not use the source ${message.source}`, { peer, agent })
  return { peer, agent, key, time, message }
}

/** A secure channel's context has a fixed length. A sealed message's context is a tagged MessagePack array. */
function timeIn(context: Uint8Array): number {
  if (context.length === CONTEXT_BYTES) return Buffer.from(context).readUIntBE(CONTEXT_TIME_AT, TIME_BYTES)
  const fields = unpack(context)
  if (Array.isArray(fields) && fields[0] === CONTEXT && typeof fields[3] === 'number') return fields[3]
  throw untrusted('The proof has no signing time')
}

function read(statement: Statement): Message {
  try {
    return messageOf(statement)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'The signed content is not a valid message', { cause })
  }
}

function messageOf({ shared, own, code, data }: Statement): Message {
  const fields = JSON.parse(own) as
    | [ms: number, counter: number]
    | (Extra & { id?: string; ms: number; counter: number })
  const { id, ms, counter, ...extra } = Array.isArray(fields)
    ? { id: undefined, ms: fields[0], counter: fields[1] }
    : fields
  const attributes = JSON.parse(shared) as AttributeSet
  const message = new WireMessage(attributes, id, ms, counter, ms, extra, EMPTY, -1, 0, 0)
  message.carry(readData(data, code))
  const { trace: _, ...plain } = message.toJSON()
  return validateMessage(plain)
}
