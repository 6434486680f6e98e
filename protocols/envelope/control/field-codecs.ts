/** Turns the tables of `fields.ts` into encoders and decoders of MessagePack. */

import { MeshError } from '../../errors.ts'
import { pack, unpackControl } from '../messagepack/messagepack.ts'
import { type Field, malformed, parse, type Tagged } from './fields.ts'

export interface Codec<T> {
  encode(value: Readonly<T>): Uint8Array
  /** Throws `ERR_MALFORMED`. */
  decode(bytes: Uint8Array): T
}

export interface FrameCodec<Message> {
  /** Returns the frame's body. */
  encode(message: Message): Uint8Array
  /** Throws `ERR_MALFORMED`, or `ERR_PROTOCOL` for an unknown kind. */
  decode(kind: number, body: Uint8Array): Message
}

export interface CodecOptions {
  /** The longest input that is decoded. */
  readonly maxBytes?: number
  /** For a protocol with its own dialect of MessagePack. */
  readonly format?: { pack(value: unknown): Uint8Array; unpack(bytes: Uint8Array): unknown }
}

const MESSAGEPACK = { pack, unpack: unpackControl }

/** The codec of one message. `subject` names it in errors. */
export function codecOf<T>(subject: string, field: Field<T>, options: CodecOptions = {}): Codec<T> {
  const { format = MESSAGEPACK } = options
  return {
    encode: (value) => format.pack(field.encode(value)),
    decode(bytes) {
      checkLength(subject, bytes, options)
      return parse(field, format.unpack(bytes), subject)
    }
  }
}

/** The codec of all frames of a protocol. A message has the name of its table as its `kind`. */
export function frameCodecOf<Frames extends Readonly<Record<string, Field<object>>>>(
  protocol: string,
  kinds: Readonly<Record<keyof Frames, number>>,
  frames: Frames,
  options: CodecOptions = {}
): FrameCodec<Tagged<'kind', Frames>> {
  const names = new Map(Object.keys(frames).map((name) => [kinds[name], name]))
  const codecs = new Map(names.values().map((name) => [name, codecOf(`${protocol} ${name}`, frames[name]!, options)]))
  return {
    encode: (message) => codecs.get(message.kind as string)!.encode(message),
    decode(kind, body) {
      checkLength(`${protocol} frame`, body, options)
      const name = names.get(kind)
      if (name === undefined) throw new MeshError('ERR_PROTOCOL', `${protocol} frame of unknown kind ${kind}`)
      return { kind: name, ...codecs.get(name)!.decode(body) } as Tagged<'kind', Frames>
    }
  }
}

function checkLength(subject: string, { length }: Uint8Array, { maxBytes = length }: CodecOptions): void {
  if (length > maxBytes) throw malformed(subject, `at most ${maxBytes} bytes, not ${length}`)
}
