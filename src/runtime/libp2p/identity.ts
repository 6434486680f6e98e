import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import {
  generateKeyPair,
  generateKeyPairFromSeed,
  privateKeyFromProtobuf,
  privateKeyToProtobuf
} from '@libp2p/crypto/keys'
import type { Ed25519PrivateKey, PeerId } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { MeshError } from '../../../protocols/errors.ts'
import { decryptKey, encryptKey, isEncryptedKey } from '../keys/encrypted-key.ts'
import { privateKeyOf } from '../keys/private-key.ts'
import { makeFolder } from '../system/folder.ts'
import { createPrivateFile, looseMode, replacePrivateFile } from '../system/private-file.ts'

export interface Identity {
  readonly privateKey: Ed25519PrivateKey
  readonly peerId: PeerId
  /** The PeerId as text. */
  readonly peer: string
}

/** The name of the key's file inside `dataDir`. */
export const IDENTITY_FILE = 'identity.key'

/** A key has 68 bytes as libp2p's protobuf, and 400 encrypted: whatever is far larger is another file. */
const MAX_FILE_BYTES = 4_096
/** Stands before an encrypted key: says whose it is without the passphrase, and whether what comes out is that. */
const PEER_LINE = 'PeerId: '
const REMEDY = 'restore it from a backup, or move it away to start as a new node'

/**
 * The identity kept in `dataDir`, made on the first call; without `dataDir` a fresh one that lives in memory only. With a
 * passphrase it is encrypted on disk, from now on where it was not yet.
 * Throws `ERR_IDENTITY` naming the file where it is there but unusable: a node never takes a new identity silently,
 * because its peers, its outbox and its votes are bound to the old one.
 *
 * @example
 * const identity = await loadIdentity('./data', process.env.PHOENIX_PASSPHRASE)
 */
export async function loadIdentity(dataDir?: string, passphrase?: string): Promise<Identity> {
  if (dataDir === undefined) return identityOf(await generateKeyPair('Ed25519'))
  const known = await readIdentity(dataDir, passphrase)
  if (known !== undefined && (known.encrypted || passphrase === undefined)) return known
  const identity = known ?? identityOf(await generateKeyPair('Ed25519'))
  const file = join(dataDir, IDENTITY_FILE)
  try {
    await makeFolder(dataDir)
    await (known === undefined ? createPrivateFile : replacePrivateFile)(file, await written(identity, passphrase))
  } catch (cause) {
    const advice = 'make the folder writable or choose another dataDir'
    throw unusable(file, `cannot be written (${reasonOf(cause)}); ${advice}`, cause)
  }
  // Another process may have been first: what is on disk counts.
  return known ?? (await readIdentity(dataDir, passphrase)) ?? identity
}

/** The private key of RFC 8032, 32 bytes: libp2p keeps the public half behind it. */
export function seedOf({ privateKey }: Identity): Uint8Array {
  return privateKey.raw.subarray(0, 32)
}

/** What `loadIdentity` finds, without writing anything; undefined where there is none. `ERR_IDENTITY`. */
export async function readIdentity(
  dataDir: string,
  passphrase?: string
): Promise<(Identity & { encrypted: boolean }) | undefined> {
  const file = join(dataDir, IDENTITY_FILE)
  const bytes = await readPrivately(file)
  return bytes && parseIdentity(file, bytes, passphrase)
}

/** Decodes and checks the content of an identity file. Rejects with `ERR_IDENTITY`. */
export async function parseIdentity(
  file: string,
  bytes: Buffer,
  passphrase?: string
): Promise<Identity & { encrypted: boolean }> {
  if (bytes.length === 0) throw unusable(file, `is empty; ${REMEDY}`)
  if (bytes.length > MAX_FILE_BYTES) throw unusable(file, `is no key (${bytes.length} bytes); ${REMEDY}`)
  const text = bytes.toString('latin1')
  const encrypted = isEncryptedKey(text)
  return { ...(await (encrypted ? opened(file, text, passphrase) : plain(file, bytes))), encrypted }
}

async function readPrivately(file: string): Promise<Buffer | undefined> {
  try {
    const mode = looseMode((await stat(file)).mode)
    const bytes = await readFile(file)
    if (mode === undefined) return bytes
    throw unusable(file, `has mode ${mode}, so that others can take this node's identity: chmod 600 ${file}`)
  } catch (cause) {
    if (cause instanceof MeshError) throw cause
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw unusable(file, `cannot be read (${reasonOf(cause)}); give this user the right to read it`, cause)
  }
}

async function written(identity: Identity, passphrase: string | undefined): Promise<Buffer> {
  if (passphrase === undefined) return Buffer.from(privateKeyToProtobuf(identity.privateKey))
  const pem = await encryptKey(privateKeyOf('ed25519', seedOf(identity)), passphrase)
  return Buffer.from(`${PEER_LINE}${identity.peer}\n${pem}`)
}

async function opened(file: string, text: string, passphrase: string | undefined): Promise<Identity> {
  if (passphrase === undefined) {
    throw unusable(
      file,
      'is encrypted; give its passphrase as security.passphrase, or to the command as PHOENIX_PASSPHRASE'
    )
  }
  let seed: Buffer
  try {
    seed = Buffer.from(decryptKey(text, passphrase).export({ format: 'jwk' }).d!, 'base64url')
  } catch (cause) {
    throw unusable(file, 'does not open: the passphrase is another, or the file is damaged', cause)
  }
  const identity = identityOf(await generateKeyPairFromSeed('Ed25519', seed))
  if (text.startsWith(`${PEER_LINE}${identity.peer}\n`)) return identity
  throw unusable(file, `is corrupt; ${REMEDY}`)
}

async function plain(file: string, bytes: Uint8Array): Promise<Identity> {
  try {
    const key = privateKeyFromProtobuf(bytes)
    if (key.type === 'Ed25519') {
      await checkHalves(key)
      return identityOf(key)
    }
  } catch (cause) {
    throw unusable(file, `is corrupt; ${REMEDY}`, cause)
  }
  throw unusable(file, `holds a key that is not Ed25519; ${REMEDY}`)
}

/** The file holds the public half as well: with one that is not the other's a node would start, and nobody believe it. */
async function checkHalves(key: Ed25519PrivateKey): Promise<void> {
  const probe = Buffer.from(IDENTITY_FILE)
  if (!(await key.publicKey.verify(probe, await key.sign(probe)))) throw new Error('its halves are not of one key')
}

function identityOf(privateKey: Ed25519PrivateKey): Identity {
  const peerId = peerIdFromPrivateKey(privateKey)
  return { privateKey, peerId, peer: peerId.toString() }
}

function unusable(file: string, what: string, cause?: unknown): MeshError {
  return new MeshError('ERR_IDENTITY', `The identity file ${file} ${what}`, {
    cause,
    details: { key: 'dataDir', file }
  })
}

function reasonOf(cause: unknown): string {
  return (cause as NodeJS.ErrnoException).code ?? String(cause)
}
