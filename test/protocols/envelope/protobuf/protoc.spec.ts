import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decode, encode } from '../../../../protocols/envelope/codec.ts'
import { createMessage } from '../../../../protocols/envelope/message/create.ts'
import { temporaryFolder } from '../../../kit/folder.ts'
import { needs } from '../../../kit/programs.ts'

const SCHEMAS = join(import.meta.dirname, '../../../../protocols/envelope/protobuf')

/** Google's well-known types, which Debian packages separately. */
const GOOGLE = {
  any: 'message Any { string type_url = 1; bytes value = 2; }',
  timestamp: 'message Timestamp { int64 seconds = 1; int32 nanos = 2; }'
}

/** Compares with Google's reference implementation. */
needs('protoc').describe('envelope: messages in Protobuf, to protoc', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>

  before(async () => {
    folder = await temporaryFolder()
    const google = join(folder.path, 'google/protobuf')
    await mkdir(google, { recursive: true })
    for (const [name, message] of Object.entries(GOOGLE)) {
      await writeFile(join(google, `${name}.proto`), `syntax = "proto3"; package google.protobuf; ${message}`)
    }
  })
  after(() => folder?.[Symbol.asyncDispose]())

  function protoc(deed: 'encode' | 'decode', type: string, input: Uint8Array | string): Buffer {
    const schemas = ['cloudevents.proto', 'value.proto']
    const given = [`-I${SCHEMAS}`, `-I${folder.path}`, `--${deed}=${type}`, ...schemas]
    const { status, stdout, stderr } = spawnSync('protoc', given, { input })
    assert.equal(status, 0, String(stderr))
    return stdout
  }

  it('decode as complete CloudEvents', () => {
    const message = createMessage({ a: 1 }, { id: '7', source: '/a', type: 't', subject: 's', extensions: { n: -5 } })
    const text = protoc('decode', 'io.cloudevents.v1.CloudEvent', encode(message, 'protobuf')).toString()
    assert.match(text, /^id: "7"\nsource: "\/a"\nspec_version: "1.0"\ntype: "t"\n/)
    assert.match(text, /key: "n"\s+value \{\s+ce_integer: -5/)
    assert.match(text, /key: "time"\s+value \{\s+ce_timestamp \{/)
    assert.match(text, /proto_data \{\s+type_url: "type.googleapis.com\/phoenix.envelope.v1.Value"/)
  })

  it('round-trip values of the published schema', () => {
    const text = 'object { names: "when" names: "list" values { date: 5 } values { numbers { items: 1 items: 0.5 } } }'
    const value = protoc('encode', 'phoenix.envelope.v1.Value', text)
    const hex = [...value].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('')
    const any = `proto_data { type_url: "type.googleapis.com/phoenix.envelope.v1.Value" value: "${hex}" }`
    const event = protoc(
      'encode',
      'io.cloudevents.v1.CloudEvent',
      `id: "1" source: "/a" spec_version: "1.0" type: "t" ${any}`
    )
    assert.deepStrictEqual(decode(event, 'protobuf').data, { when: new Date(5), list: [1, 0.5] })
  })
})
