/** libp2p's Noise with a faster cipher and frame reader. The wire format is unchanged. */

import { type NoiseComponents, type NoiseExtensions, noise } from '@chainsafe/libp2p-noise'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'
import type { ConnectionEncrypter, MessageStream, SecuredConnection } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { cipher } from '../cipher.ts'
import { NoiseReader } from './noise-reader.ts'

type Bytes = Uint8Array | Uint8ArrayList

/** Internals of a `@chainsafe/libp2p-noise` connection. */
interface Decoding {
  decoder: { decode(chunk: Bytes): Iterable<Bytes>; buffer?: Uint8ArrayList }
  decrypt(message: Bytes): Bytes
  readonly handshake: { decrypt(message: Bytes): Bytes }
}

export function fastNoise(): (components: NoiseComponents) => ConnectionEncrypter<NoiseExtensions> {
  const create = noise({ crypto: { ...defaultCrypto, ...cipher } })
  return (components) => {
    const encrypter = create(components)
    const secureInbound = encrypter.secureInbound.bind(encrypter)
    const secureOutbound = encrypter.secureOutbound.bind(encrypter)
    encrypter.secureInbound = (connection, options) => secureInbound(connection, options).then(withFastReads)
    encrypter.secureOutbound = (connection, options) => secureOutbound(connection, options).then(withFastReads)
    return encrypter
  }
}

function withFastReads(secured: SecuredConnection<NoiseExtensions>): SecuredConnection<NoiseExtensions> {
  fastReader(secured.connection)
  return secured
}

/** Returns false and changes nothing if the connection lacks the expected internals. */
export function fastReader(connection: MessageStream): boolean {
  if (!isDecoding(connection)) return false
  const reader = new NoiseReader()
  const { decoder, handshake } = connection
  // Take over the partial message that arrived after the handshake.
  if (decoder.buffer !== undefined && decoder.buffer.byteLength > 0) reader.decode(decoder.buffer)
  connection.decoder = reader
  connection.decrypt = (message) => handshake.decrypt(message)
  return true
}

function isDecoding(connection: object): connection is Decoding {
  const { decoder, decrypt, handshake } = connection as Partial<Decoding>
  const methods = [decoder?.decode, decrypt, handshake?.decrypt]
  return methods.every((method) => typeof method === 'function')
}
