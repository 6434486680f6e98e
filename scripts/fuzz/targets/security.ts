/** Fuzz targets for keys, delegations and protected messages. */

import { generateKeyPairSync, sign } from 'node:crypto'
import { readDelegation, writeDelegation } from '../../../protocols/delegation/codec.ts'
import { decodeKeysMessage, encodeKeysMessage } from '../../../protocols/keys/codec.ts'
import { Kind as KEYS } from '../../../protocols/keys/constants.ts'
import type { KeysMessage } from '../../../protocols/keys/messages.ts'
import * as statements from '../../../protocols/keys/signed.ts'
import { decodeProof, encodeProof, signedBy } from '../../../protocols/proof/codec.ts'
import { decodeSealedMessage, encodeSealedMessage } from '../../../protocols/sealed/codec.ts'
import { Kind as SEALED } from '../../../protocols/sealed/constants.ts'
import type { SealedMessage } from '../../../protocols/sealed/messages.ts'
import { decodeProtection, encodeProtection } from '../../../protocols/sealed/protection.ts'
import * as secureChannel from '../../../protocols/secure-channel/codec.ts'
import { Protection } from '../../../protocols/secure-channel/constants.ts'
import { RecordReader, RecordWriter } from '../../../src/security/channel/records.ts'
import type { Session } from '../../../src/security/channel/session.ts'
import { frame, framed, type Target, target } from './target.ts'

const bytes = (length: number): Uint8Array => new Uint8Array(length).fill(7)
const text = (input: Uint8Array): string => Buffer.from(input).toString('latin1')

const [peer, agent, id] = ['12D3KooWPeer', 'planner', 'a'.repeat(22)]
const [from, until] = [1_700_000_000_000, 1_700_000_600_000]

const asked: readonly KeysMessage[] = [
  { kind: 'ask', ask: 1, agent, key: id },
  { kind: 'certificate', ask: 1, blob: bytes(9) },
  { kind: 'compare', time: from, fingerprint: 4 },
  { kind: 'compared', asked: from, time: until, fingerprint: 4 },
  { kind: 'revocations', blobs: [bytes(9), bytes(3)] }
]
const sealed: readonly SealedMessage[] = [
  { kind: 'ask', ask: 1, agent, topic: 'news', id: bytes(16), certificate: bytes(9) },
  { kind: 'key', ask: 1, enc: bytes(32), nonce: bytes(12), sealed: bytes(48) },
  { kind: 'refusal', ask: 1, code: 'ERR_FORBIDDEN', message: 'no' },
  { kind: 'leave', ask: 1, agent, topic: 'news', reader: 'reader' },
  { kind: 'left', ask: 1 },
  { kind: 'who', ask: 1, key: id },
  { kind: 'certificate', ask: 1, blob: undefined }
]

const signed = (): Uint8Array => bytes(64)
const algorithm = 'ed25519'
const certificate = {
  peer,
  agent,
  algorithm,
  verification: bytes(44),
  agreement: bytes(32),
  from,
  renewal: from,
  until
} as const
const grant = { peer, agent: 'helper', action: 'request', to: 'tools', type: undefined, until } as const
const given = writeDelegation({ peer, agent }, undefined, grant, signed)

const { publicKey: verification, privateKey } = generateKeyPairSync('ed25519')
const own = { sign: (input: Uint8Array) => sign(null, input, privateKey) }
/** Frames that are only signed are parsed before they are verified. */
const session = (opened: boolean): Session =>
  ({
    protection: Protection.signed,
    opened,
    transcript: bytes(32),
    secret: undefined,
    own,
    peer: { algorithm, verification }
  }) as unknown as Session
const record = new RecordWriter(session(true)).write(Buffer.from('said'), bytes(64), from)

export const security: readonly Target[] = [
  target({
    name: 'keys',
    read: framed(decodeKeysMessage),
    write: (message) => frame({ kind: KEYS[message.kind], body: encodeKeysMessage(message) }),
    values: asked
  }),
  target({
    name: 'keys certificate',
    read: statements.readCertificate,
    write: ({ claims, signature }) => statements.signCertificate(claims, () => signature),
    seen: ({ claims, signature }) => ({ claims, signature }),
    inputs: [statements.signCertificate(certificate, signed)]
  }),
  target({
    name: 'keys revocation',
    read: statements.readRevocation,
    write: ({ claims, signature }) => statements.signRevocation(claims, () => signature),
    seen: ({ claims, signature }) => ({ claims, signature }),
    inputs: [statements.signRevocation({ issuer: peer, peer, key: id, at: from, until }, signed)]
  }),
  target({
    name: 'delegation',
    read: (input) => readDelegation(text(input)),
    inputs: [given, writeDelegation({ peer, agent }, given, grant, signed)].map((one) => Buffer.from(one))
  }),
  target({
    name: 'proof',
    read(input) {
      const proof = decodeProof(input)
      return { proof, by: signedBy(proof) }
    },
    write: ({ proof }) => encodeProof(proof),
    inputs: [
      encodeProof({
        certificate: bytes(9),
        context: bytes(5),
        signature: bytes(64),
        size: 2,
        index: 1,
        branch: bytes(32),
        statement: { shared: '{"type":"t"}', own: '[1,2]', code: 1, data: bytes(3) }
      })
    ]
  }),
  target({
    name: 'sealed',
    read: framed(decodeSealedMessage),
    write: (message) => frame({ kind: SEALED[message.kind], body: encodeSealedMessage(message) }),
    values: sealed
  }),
  target({
    name: 'sealed protection',
    read: decodeProtection,
    write: encodeProtection,
    values: [
      {
        time: from,
        signature: { key: id, signature: bytes(64), size: 2, index: 1, branch: bytes(32) },
        seal: { id: bytes(16), number: 3, code: 1, tag: bytes(16) }
      }
    ]
  }),
  target({
    name: 'secure-channel offer',
    read: secureChannel.decodeOffer,
    write: secureChannel.encodeOffer,
    values: [{ agent, protection: 7, nonce: bytes(32), time: from, certificate: bytes(9) }]
  }),
  target({
    name: 'secure-channel answer',
    read: secureChannel.decodeAnswer,
    write: (reply) => ('code' in reply ? secureChannel.encodeRefusal(reply) : secureChannel.encodeAnswer(reply)),
    values: [
      { nonce: bytes(32), time: from, certificate: bytes(9), enc: bytes(32) },
      { code: 'ERR_UNTRUSTED', message: 'no' }
    ]
  }),
  target({
    name: 'secure-channel record',
    read: (input) => new RecordReader(session(false)).read(input).content,
    inputs: [Buffer.concat(record)],
    codes: ['ERR_UNTRUSTED']
  })
]
