/** The fuzz targets for the proofs of certificates. */

import {
  decodeBundle,
  decodeListMessage,
  decodeRolesMessage,
  decodeStoredList,
  decodeVerdict,
  encodeBundle,
  encodeListMessage,
  encodeRolesMessage,
  encodeStoredList,
  encodeVerdict
} from '../../../protocols/roles/codec.ts'
import { Kind, ListKind } from '../../../protocols/roles/constants.ts'
import type { Bundle, ListMessage, RolesMessage } from '../../../protocols/roles/messages.ts'
import { readRevocationList, readSignature } from '../../../src/system/tls/crl-reader.ts'
import { certifiedName } from '../../../src/system/tls/names.ts'
import { frame, framed, type Target, target } from './target.ts'

const id = new Uint8Array(32)
const proof = { peer: 'p', chainId: id, issued: 1, certificateSignature: id, peerSignature: id }
const bundle: Bundle = { chains: [[Uint8Array.of(48, 0)]], proofs: [proof] }
const summary = { id: 'a', series: 'b', number: '2', base: '', issued: 1, entries: 1, bytes: 200 }

/** A revocation list with one entry. */
const LIST = Buffer.from(
  'MIG5MGEwCgYIKoZIzj0EAwIwDDEKMAgGA1UEAwwBchcNMjYxMjI2MjMwNjM2WhcNMjYxMjI4MjMwNjM2WjAnMCUCFFyqMMLCOwTS' +
    'lG1ztsIvBqaUvbGvFw0yNjEyMjYyMzA2MzZaMAoGCCqGSM49BAMCA0gAMEUCIQDVfWjUE2ofLMSCmLH9aUk2KnjGPvA1rS+thaGK' +
    '4qSPcgIgM9THMPyel5XawvCGzn7rLfLQ+5FO1lPSSlcwyOY904w=',
  'base64'
)

/** A list for one distribution point, whose entry has a reason. */
const PARTITION = Buffer.from(
  'MIHEMHgCAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEXDTI2MTIyOTA3MDc0NFoXDTI2MTIzMDA3MDc0NFowIjAgAgEQFw0yMDAxMDEwMDAw' +
    'MDBaMAwwCgYDVR0VBAMKAQSgHDAaMBgGA1UdHAEB/wQOMAygB6AFhgNhOmKBAf8wBQYDK2VwA0EA+YFUypxKHYEmUIYyajR1+VERzGct' +
    'PguI0SDa3i3VegauRKXGdeQl/NeUoRqYHKAOQg1gmUxT0hJaIfrb3wqwCQ==',
  'base64'
)

/** A certificate with a name of each kind. */
const CERTIFICATE = Buffer.from(
  'MIIBDTCBwKADAgECAgEBMAUGAytlcDAMMQowCAYDVQQDDAFhMB4XDTI2MTIyOTA3MDc0NFoXDTI3MDEyODA3MDc0NFowDDEKMAgGA1UE' +
    'AwwBYTAqMAUGAytlcAMhANMDG5S2Xq4c6zSeIMJnvPQrVKGquuPNrz1KRhbbSVqNo0cwRTBDBgNVHREEPDA6oAkGAioDoAMMAWGkDjAM' +
    'MQowCAYDVQQDDAFhhxAAAAAAAAAAAAAAAAAAAAABgQNhQGKCAWGGA2E6YjAFBgMrZXADQQDKIKmlg1TFcwaxN+AI2SeRB1QC+zX1DXC5' +
    'KN6cxIPPFfbrkXG3PZMGHQ7MBr03KZl6bFUOhXJ5DiV8bJGsw0kD',
  'base64'
)

export const roles: readonly Target[] = [
  target({ name: 'role proof', read: decodeBundle, write: encodeBundle, values: [bundle] }),
  target({ name: 'admission verdict', read: decodeVerdict, write: encodeVerdict, values: [undefined, 'revoked'] }),
  target({ name: 'revocation list', read: readRevocationList, inputs: [LIST, PARTITION], codes: ['ERR_CONFIG'] }),
  target({ name: 'revocation list signature', read: readSignature, inputs: [LIST, PARTITION], codes: ['ERR_CONFIG'] }),
  target({
    name: 'stored revocation list',
    read: decodeStoredList,
    write: encodeStoredList,
    values: [{ der: id, signer: [id] }]
  }),
  target<ListMessage>({
    name: 'revocation list frame',
    read: framed(decodeListMessage),
    write: (message) => frame({ kind: ListKind[message.kind], body: encodeListMessage(message) }),
    values: [
      { kind: 'offer', id: 1, held: [summary], returned: [summary] },
      { kind: 'fetch', id: 2, list: 'a', offset: 0 },
      { kind: 'part', id: 2, signer: [id], data: id }
    ]
  }),
  target({ name: 'certificate name', read: (raw) => certifiedName({ raw }), inputs: [CERTIFICATE] }),
  target<RolesMessage>({
    name: 'roles frame',
    read: framed(decodeRolesMessage),
    write: (message) => frame({ kind: Kind[message.kind], body: encodeRolesMessage(message) }),
    values: [
      { kind: 'ask', id: 1, peers: ['p'], known: [id] },
      { kind: 'proofs', id: 1, ...bundle }
    ]
  })
]
