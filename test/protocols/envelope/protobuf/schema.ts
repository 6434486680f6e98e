import { join } from 'node:path'
import protobuf from 'protobufjs'

const FOLDER = join(import.meta.dirname, '../../../../protocols/envelope/protobuf')

/** Loads a type of the published schemas with an independent library. */
export interface Schema {
  encode(message: object): Uint8Array
  decode(bytes: Uint8Array): Record<string, unknown>
}

export function schema(type: string): Schema {
  return schemaIn(published, type)
}

/** Loads a type from schema source text. */
export function schemaOf(text: string, type: string): Schema {
  return schemaIn(protobuf.parse(text, { keepCase: true }).root, type)
}

const published = new protobuf.Root()
// The library bundles Google's well-known types.
published.resolvePath = (_, target) => target
published.loadSync([join(FOLDER, 'cloudevents.proto'), join(FOLDER, 'value.proto')], { keepCase: true })

function schemaIn(root: protobuf.Root, type: string): Schema {
  const found = root.lookupType(type)
  return {
    encode: (message) => new Uint8Array(found.encode(message).finish()),
    decode: (bytes) => found.decode(bytes) as unknown as Record<string, unknown>
  }
}
