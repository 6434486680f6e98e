/** Reads, creates and exports the identity in a data folder for `phoenix keys`. */

import { createPublicKey } from 'node:crypto'
import { lstat } from 'node:fs/promises'
import { join } from 'node:path'
import { publicKeyToProtobuf } from '@libp2p/crypto/keys'
import { MeshError } from '../../protocols/errors.ts'
import { shellWord } from '../base/shell-word.ts'
import {
  folderState,
  IDENTITY_FILE,
  type Identity,
  loadIdentity,
  lostIdentityError,
  readIdentity
} from '../network/crypto/identity.ts'
import { resolveConfig } from '../node/config/config.ts'

export type KeyFormat = 'pem' | 'protobuf'

export interface KeyInfo {
  peerId: string
  type: string
  /** Base64 of libp2p's protobuf encoding. */
  publicKey: string
  file: string
}

/** Throws `ERR_IDENTITY` if the folder has no identity. */
export async function showIdentity(data: string, passphrase?: string): Promise<KeyInfo> {
  return keyInfoOf(data, await existing(data, passphrase))
}

/** Throws `ERR_IDENTITY` if the folder already has an identity. */
export async function makeIdentity(data: string, passphrase?: string): Promise<KeyInfo> {
  if (await present(data)) {
    const message = `${join(data, IDENTITY_FILE)} already exists. Move it away to create a new identity.`
    throw new MeshError('ERR_IDENTITY', message, { details: { data } })
  }
  const { security } = resolveConfig({ security: { passphrase } })
  return keyInfoOf(data, await loadIdentity(data, security.passphrase))
}

/** Returns SPKI PEM, or base64 of libp2p's protobuf encoding. */
export async function publicKeyOf(format: KeyFormat, data: string, passphrase?: string): Promise<string> {
  return exported(await existing(data, passphrase), format)
}

function keyInfoOf(data: string, identity: Identity): KeyInfo {
  const publicKey = exported(identity, 'protobuf')
  return { peerId: identity.peer, type: identity.privateKey.type, publicKey, file: join(data, IDENTITY_FILE) }
}

async function existing(data: string, passphrase: string | undefined): Promise<Identity> {
  const identity = await readIdentity(data, passphrase)
  if (identity !== undefined) return identity
  const state = await folderState(data)
  if (state?.used) throw lostIdentityError(data, state)
  const message = `There is no identity in ${data}. Create one with phoenix keys generate --data ${shellWord(data)}`
  throw new MeshError('ERR_IDENTITY', message, { details: { data } })
}

function present(data: string): Promise<boolean> {
  return lstat(join(data, IDENTITY_FILE)).then(
    () => true,
    () => false
  )
}

function exported({ privateKey }: Identity, format: KeyFormat): string {
  const { publicKey } = privateKey
  if (format === 'protobuf') return Buffer.from(publicKeyToProtobuf(publicKey)).toString('base64')
  const x = Buffer.from(publicKey.raw).toString('base64url')
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' })
  return key.export({ type: 'spki', format: 'pem' }).toString()
}
