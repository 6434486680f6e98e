/** Encodes and decodes the frames that distribute group keys. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { MeshError } from '../errors.ts'
import {
  ENC_BYTES,
  GROUP_ID_BYTES,
  KEY_BYTES,
  Kind,
  MAX_AGENT_BYTES,
  MAX_CERTIFICATE_BYTES,
  MAX_FRAME_BYTES,
  MAX_TOPIC_BYTES,
  NONCE_BYTES,
  TAG_BYTES
} from './constants.ts'
import type { SealedMessage } from './messages.ts'

const fields = new Fields('sealed')
const MAX_CODE_BYTES = 64
const MAX_TEXT_BYTES = 1_024

export function encodeSealedMessage(message: SealedMessage): Uint8Array {
  const { ask } = message
  switch (message.kind) {
    case 'ask':
      return pack([ask, message.agent, message.topic, message.id, message.certificate])
    case 'key':
      return pack([ask, message.enc, message.nonce, message.sealed])
    case 'refusal':
      return pack([ask, message.code, message.message.slice(0, MAX_TEXT_BYTES / 4)])
    case 'leave':
      return pack([ask, message.agent, message.topic, message.reader])
    case 'left':
      return pack([ask])
    case 'who':
      return pack([ask, message.key])
    case 'certificate':
      return pack([ask, message.blob ?? null])
  }
}

/** Does not retain `body`. Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
export function decodeSealedMessage(kind: number, body: Uint8Array): SealedMessage {
  if (body.byteLength > MAX_FRAME_BYTES) throw fields.malformed('a shorter frame')
  switch (kind) {
    case Kind.ask: {
      const [ask, agent, topic, id, certificate] = fields.tuple(unpackControl(body), 5)
      const blob = fields.bytes(certificate, MAX_CERTIFICATE_BYTES).slice()
      return {
        kind: 'ask',
        ask: fields.count(ask),
        ...group(agent, topic),
        id: exactly(id, GROUP_ID_BYTES),
        certificate: blob
      }
    }
    case Kind.key: {
      const [ask, enc, nonce, sealed] = fields.tuple(unpackControl(body), 4)
      const parts = { enc: exactly(enc, ENC_BYTES), nonce: exactly(nonce, NONCE_BYTES) }
      return { kind: 'key', ask: fields.count(ask), ...parts, sealed: exactly(sealed, KEY_BYTES + TAG_BYTES) }
    }
    case Kind.refusal: {
      const [ask, code, message] = fields.tuple(unpackControl(body), 3)
      const refusal = { code: fields.text(code, MAX_CODE_BYTES), message: fields.text(message, MAX_TEXT_BYTES) }
      return { kind: 'refusal', ask: fields.count(ask), ...refusal }
    }
    case Kind.leave: {
      const [ask, agent, topic, reader] = fields.tuple(unpackControl(body), 4)
      return {
        kind: 'leave',
        ask: fields.count(ask),
        ...group(agent, topic),
        reader: fields.text(reader, MAX_AGENT_BYTES)
      }
    }
    case Kind.left: {
      const [ask] = fields.tuple(unpackControl(body), 1)
      return { kind: 'left', ask: fields.count(ask) }
    }
    case Kind.who: {
      const [ask, key] = fields.tuple(unpackControl(body), 2)
      return { kind: 'who', ask: fields.count(ask), key: fields.text(key, MAX_CODE_BYTES) }
    }
    case Kind.certificate: {
      const [ask, blob] = fields.tuple(unpackControl(body), 2)
      const given = blob === null ? undefined : fields.bytes(blob, MAX_CERTIFICATE_BYTES).slice()
      return { kind: 'certificate', ask: fields.count(ask), blob: given }
    }
    default:
      throw new MeshError('ERR_PROTOCOL', `sealed frame of unknown kind ${kind}`)
  }
}

function group(agent: unknown, topic: unknown): { agent: string; topic: string } {
  return { agent: fields.text(agent, MAX_AGENT_BYTES), topic: fields.text(topic, MAX_TOPIC_BYTES) }
}

function exactly(value: unknown, length: number): Uint8Array {
  const bytes = fields.bytes(value, length)
  if (bytes.length !== length) throw fields.malformed(`${length} bytes`)
  return bytes.slice()
}
