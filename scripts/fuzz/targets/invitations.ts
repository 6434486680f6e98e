/** Fuzz targets for tickets, the issuer's calls and the mesh file. */

import zlib from 'node:zlib'
import * as invitations from '../../../protocols/invitations/codec.ts'
import { SECRET_BYTES } from '../../../protocols/invitations/constants.ts'
import type { IssuerReply, IssuerRequest, Ticket, TicketInfo } from '../../../protocols/invitations/messages.ts'
import { encodeMeshFile, parseMeshFile } from '../../../src/security/hosts/mesh-file.ts'
import { type Target, target } from './target.ts'

const issuer = '12D3KooWRRmckCUzbFNejrButRvfpsqeTeJJEKRjab1Rch2Hs1jA'
const secret = new Uint8Array(SECRET_BYTES)
const addresses = ['/dns/mesh.example.com/tcp/4001']
const ticket: Ticket = { secret, issuer, expiresAt: 1e12, addresses }
const info: TicketInfo = { id: 'a', role: 'w', reusable: false, state: 'valid', uses: 0, expiresAt: 1 }
const START = 'phxticket1_'

/** Adds a matching length and checksum, which mutations of the text would almost never have. */
function sealed(body: Uint8Array): string {
  const header = Buffer.alloc(6)
  header.writeUInt16BE(body.length & 0xffff)
  header.writeUInt32BE(zlib.crc32(body), 2)
  return START + Buffer.concat([header, body]).toString('base64url')
}

export const tickets: readonly Target[] = [
  target({
    name: 'ticket text',
    read: (bytes) => invitations.decodeTicket(Buffer.from(bytes).toString()),
    write: (value) => Buffer.from(invitations.encodeTicket(value)),
    values: [ticket],
    codes: ['ERR_CONFIG']
  }),
  target({
    name: 'ticket body',
    read: (bytes) => invitations.decodeTicket(sealed(bytes)),
    write: (value) => Buffer.from(invitations.encodeTicket(value).slice(START.length), 'base64url').subarray(6),
    values: [ticket],
    codes: ['ERR_CONFIG']
  }),
  target<IssuerRequest>({
    name: 'issuer request',
    read: invitations.decodeRequest,
    write: invitations.encodeRequest,
    values: [
      { kind: 'certify', secret, name: 'laptop', hasFolder: true },
      { kind: 'invite', role: 'w', reusable: true, lifetime: 1, addresses },
      { kind: 'hosts', all: true },
      { kind: 'remove', host: 'laptop' },
      { kind: 'tickets' },
      { kind: 'withdraw', id: 'a', removeHosts: false }
    ]
  }),
  target<IssuerReply>({
    name: 'issuer reply',
    read: invitations.decodeReply,
    write: invitations.encodeReply,
    values: [
      { kind: 'certify', cert: 'c', ca: 'a', list: secret },
      { kind: 'invite', ticket: 't', addresses, info },
      { kind: 'hosts', hosts: [{ peerId: issuer, name: 'n', role: 'w', online: true, lastSeenAt: 1, expiresAt: 2 }] },
      { kind: 'tickets', tickets: [info] },
      { kind: 'refused', reason: 'used' },
      { kind: 'error', code: 'ERR_LIMIT', message: 'm' }
    ]
  }),
  target({
    name: 'mesh file',
    read: (bytes) => parseMeshFile(Buffer.from(bytes), 'mesh'),
    write: encodeMeshFile,
    values: [{ issuer, addresses, name: 'n', listen: addresses, certificate: { cert: 'c', ca: 'a' } }],
    codes: ['ERR_CORRUPT', 'ERR_STORAGE']
  })
]
