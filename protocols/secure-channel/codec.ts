/** Encodes and decodes the secure channel handshake. */

import { Fields } from '../envelope/fields.ts'
import { pack, unpackControl } from '../envelope/messagepack.ts'
import { ALL, ENC_BYTES, MAX_HANDSHAKE, MAX_NAME_BYTES, NONCE_BYTES } from './constants.ts'
import type { Answer, Offer, Refusal } from './messages.ts'

const fields = new Fields('secure channel')

export function encodeOffer({ agent, protection, nonce, time, certificate }: Offer): Uint8Array {
  return pack([agent, protection, nonce, time, certificate])
}

/** Throws `ERR_MALFORMED`. */
export function decodeOffer(body: Uint8Array): Offer {
  const [agent, protection, nonce, time, certificate] = fields.tuple(unpackControl(body), 5)
  const bits = fields.count(protection, 'protection flags', ALL)
  if (bits === 0) throw fields.malformed('protection flags')
  return {
    agent: fields.text(agent, MAX_NAME_BYTES),
    protection: bits,
    nonce: exactly(nonce, NONCE_BYTES, 'a nonce'),
    time: fields.count(time, 'a time'),
    certificate: fields.bytes(certificate, MAX_HANDSHAKE, 'a certificate')
  }
}

export function encodeAnswer({ nonce, time, certificate, enc }: Answer): Uint8Array {
  return pack([nonce, time, certificate, enc])
}

export function encodeRefusal({ code, message }: Refusal): Uint8Array {
  return pack([code, message])
}

/** Throws `ERR_MALFORMED`. */
export function decodeAnswer(body: Uint8Array): Answer | Refusal {
  const given = unpackControl(body)
  if (Array.isArray(given) && given.length === 2) {
    return { code: fields.text(given[0], 64), message: fields.text(given[1], MAX_HANDSHAKE) }
  }
  const [nonce, time, certificate, enc] = fields.tuple(given, 4)
  const encapsulated = fields.bytes(enc, ENC_BYTES, 'an HPKE encapsulated key')
  return {
    nonce: exactly(nonce, NONCE_BYTES, 'a nonce'),
    time: fields.count(time, 'a time'),
    certificate: fields.bytes(certificate, MAX_HANDSHAKE, 'a certificate'),
    enc: encapsulated.length === 0 ? encapsulated : exactly(encapsulated, ENC_BYTES, 'an HPKE encapsulated key')
  }
}

function exactly(value: unknown, length: number, what: string): Uint8Array {
  const bytes = fields.bytes(value, length, what)
  if (bytes.length !== length) throw fields.malformed(what)
  return bytes
}
