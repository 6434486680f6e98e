/** Encodes and decodes the frames that exchange agent certificates and revocations. */

import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import { Kind, MAX_FRAME_BYTES, MAX_REVOCATIONS, MAX_SIGNED_BYTES } from './constants.ts'
import { fields } from './fields.ts'
import type { KeysMessage } from './messages.ts'

export function encodeKeysMessage(message: KeysMessage): Uint8Array {
  return pack(fieldsOf(message))
}

function fieldsOf(message: KeysMessage): unknown[] {
  switch (message.kind) {
    case 'ask':
      return [message.ask, message.agent, message.key ?? null]
    case 'certificate':
      return [message.ask, message.blob ?? null]
    case 'compare':
      return [message.time, message.fingerprint]
    case 'compared':
      return [message.asked, message.time, message.fingerprint]
    case 'revocations':
      return [...message.blobs]
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeKeysMessage(kind: number, body: Uint8Array): KeysMessage {
  if (body.byteLength > MAX_FRAME_BYTES) throw fields.malformed('a shorter frame')
  switch (kind) {
    case Kind.ask: {
      const [ask, agent, key] = fields.tuple(unpackControl(body), 3)
      const wanted = key === null ? undefined : fields.id(key)
      return { kind: 'ask', ask: fields.count(ask), agent: fields.agent(agent), key: wanted }
    }
    case Kind.certificate: {
      const [ask, blob] = fields.tuple(unpackControl(body), 2)
      return { kind: 'certificate', ask: fields.count(ask), blob: blob === null ? undefined : signedBlob(blob) }
    }
    case Kind.compare: {
      const [time, fingerprint] = fields.tuple(unpackControl(body), 2)
      return { kind: 'compare', time: fields.count(time), fingerprint: fields.count(fingerprint) }
    }
    case Kind.compared: {
      const [asked, time, fingerprint] = fields.tuple(unpackControl(body), 3)
      const same = { asked: fields.count(asked), time: fields.count(time) }
      return { kind: 'compared', ...same, fingerprint: fields.count(fingerprint) }
    }
    case Kind.revocations:
      return {
        kind: 'revocations',
        blobs: fields.list(unpackControl(body), MAX_REVOCATIONS, 'revocations').map(signedBlob)
      }
    default:
      throw new MeshError('ERR_PROTOCOL', `keys frame of unknown kind ${kind}`)
  }
}

function signedBlob(value: unknown): Uint8Array {
  return Uint8Array.from(fields.bytes(value, MAX_SIGNED_BYTES, 'a signed statement'))
}
